about: The new leader chooses its synchronous standby before the promotion.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: []}
  service: {state: standby}
  members: {pg2: {position: [3, 4950]}}
expect: {situation: promoting, rules: [promote], commands: [{PromoteService: {sync_names: [pg3], may_start_alone: true}}]}
