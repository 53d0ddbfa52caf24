about: >-
  The synchronous standbys are being changed. The setting that the service still reports is no basis for adding a standby to the sync set.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: []}
  service: {sync_names: [pg2], sync_effective_lsn: 4000, replicas: [{name: pg2, flushed: 5000, sync: true}]}
  in_flight: [SetSyncNames]
expect: {situation: leading, rules: [settings-busy], commands: []}
then:
  - at: 0.1s
    given: {in_flight: [], outcomes: {SetSyncNames: {ok: false, ended: 0.3s ago}}}
    expect: {situation: leading, rules: [sync-names], commands: [{SetSyncNames: {names: [pg2]}}]}
