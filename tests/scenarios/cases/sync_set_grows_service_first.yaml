about: >-
  First, commits wait for the standby. Then it flushes the WAL up to the point where that took effect. Only then is it added to the sync
  set.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: []}
  service: {replicas: [{name: pg2, flushed: 3900}]}
expect: {situation: leading, rules: [sync-names], commands: [{SetSyncNames: {names: [pg2]}}]}
then:
  - at: 0.1s
    given: {service: {sync_names: [pg2], sync_effective_lsn: 4000, replicas: [{name: pg2, flushed: 3900, sync: true}]}}
    expect: {situation: leading, rules: [], commands: []}
  - at: 0.2s
    given: {service: {replicas: [{name: pg2, flushed: 4000, sync: true}]}}
    expect: {situation: leading, rules: [renew], commands: [{RenewLease: {record.sync_set: [pg2]}}]}
