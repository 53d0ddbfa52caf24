about: >-
  In sync mode, an operator requests a switchover to a healthy member outside the sync set. The set shrinks first, then commits wait for the
  target, and the switchover starts once the target is in the set.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: [pg2]}
  intents: [{kind: switchover, to: pg3}]
expect: {situation: leading, rules: [renew], commands: [{RenewLease: {record.sync_set: []}}]}
then:
  - at: 0.1s
    given: {lease: {sync_set: []}, service: {sync_names: [pg2]}}
    expect: {situation: leading, rules: [sync-names], commands: [{SetSyncNames: {names: [pg3]}}]}
  - at: 0.2s
    given: {service: {sync_names: [pg3], sync_effective_lsn: 4000, replicas: [{name: pg2}, {name: pg3, sync: true}]}}
    expect: {situation: leading, rules: [renew], commands: [{RenewLease: {record.sync_set: [pg3]}}]}
  - at: 0.3s
    given: {lease: {sync_set: [pg3]}}
    expect: {situation: stepping_down, rules: [switch-over], commands: [StopService]}
