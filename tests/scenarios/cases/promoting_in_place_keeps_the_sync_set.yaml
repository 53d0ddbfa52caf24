about: >-
  The service was restarted under a lease whose sync set contains pg2. The first commits wait for pg2, although it is unreachable and pg3 is
  running.
given:
  node: pg1
  group: {durability: sync}
  lease: {acknowledged: [pg1, 3, 5000]}
  service: {state: standby, position: [3, 5000], stopped_for_epoch: 7}
  members: {pg2: {heard: 60s ago}, pg3: {position: [3, 5000]}}
expect: {situation: promoting, rules: [promote], commands: [{PromoteService: {sync_names: [pg2]}}]}
