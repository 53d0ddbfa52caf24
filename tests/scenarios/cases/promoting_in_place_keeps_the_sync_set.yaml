about: >-
  The service was restarted under a lease whose sync set contains pg2. The first commits wait for pg2, although it is unreachable and pg3 is
  ahead.
given:
  node: pg1
  group: {durability: sync}
  service: {state: standby}
  members: {pg2: {heard: 60s ago}, pg3: {position: [3, 5050]}}
expect: {situation: promoting, rules: [promote], commands: [{PromoteService: {sync_names: [pg2]}}]}
