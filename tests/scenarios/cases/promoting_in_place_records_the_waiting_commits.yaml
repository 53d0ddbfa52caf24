about: >-
  The service was restarted with commits that its synchronous standby has not confirmed. A promotion would show them to clients, so the record
  must first say that a candidate needs them.
given:
  node: pg1
  group: {durability: sync}
  lease: {acknowledged: [pg1, 3, 4000]}
  service: {state: standby, position: [3, 5000], stopped_for_epoch: 7}
  members: {pg2: {heard: 60s ago}, pg3: {position: [3, 4000]}}
expect: {situation: promoting, rules: [renew], commands: [RenewLease]}
