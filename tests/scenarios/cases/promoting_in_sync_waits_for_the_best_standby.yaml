about: The new leader chooses its synchronous standby before the promotion.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: []}
  service: {state: standby}
  members: {pg3: {position: [3, 5050]}}
expect: {situation: promoting, rules: [promote], commands: [{PromoteService: {sync_names: [pg3]}}]}
