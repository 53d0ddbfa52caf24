about: >-
  The synchronous standby has been gone for sync_timeout. It is removed from the record first, and only then do commits stop waiting for it.
given:
  node: pg1
  group: {durability: sync}
  service: {replicas: [{name: pg3}]}
expect: {situation: leading, rules: [], commands: [], wakes_within: 1s}
then:
  - at: 2.6s
    given: {held_lease: {sent: 0.1s ago}}
    expect: {situation: waiting, rules: [], commands: [], reason: "no response from synchronous standby pg2 (commits wait up to 3 s)"}
  - at: 3s
    given: {held_lease: {sent: 0.1s ago}}
    expect: {situation: waiting, rules: [], commands: []}
  - at: 3s
    given: {held_lease: {sent: 0.1s ago}, service: {seen: 0s ago}}
    expect: {situation: waiting, rules: [renew], commands: [{RenewLease: {record.sync_set: []}}]}
  - at: 3.1s
    given: {lease: {sync_set: []}, held_lease: {record: {sync_set: [pg2]}, attempts: [{sent: 0.1s ago, sync_set: []}]}}
    expect: {situation: leading, rules: [], commands: []}
  - at: 3.2s
    given: {held_lease: {record: {sync_set: []}, attempts: []}}
    expect: {situation: leading, rules: [sync-names], commands: [{SetSyncNames: {names: [pg3]}}]}
