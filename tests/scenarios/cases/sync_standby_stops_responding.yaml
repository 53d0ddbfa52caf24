about: >-
  The host of the synchronous standby dies. Postgres still lists it as streaming, but it does not reply. After sync_timeout it is removed
  from the record, and then commits stop waiting for it. Only a new connection that replies is made synchronous again.
given:
  node: pg1
  group: {durability: sync}
  service: {replicas: [{name: pg2, sync: true, heard: 0.2s ago}]}
expect: {situation: leading, rules: [], commands: []}
then:
  - at: 1s
    given: {held_lease: {sent: 0.1s ago}, service: {replicas: [{name: pg2, sync: true, heard: 1.2s ago}]}}
    expect: {situation: waiting, rules: [], commands: [], reason: "no response from synchronous standby pg2 (commits wait up to 3 s)"}
  - at: 2.81s
    given: {held_lease: {sent: 0.1s ago}, service: {replicas: [{name: pg2, sync: true, heard: 3.01s ago}]}}
    expect: {situation: waiting, rules: [], commands: []}
  - at: 2.86s
    given: {service: {replicas: [{name: pg2, sync: true, heard: 3.06s ago}]}}
    expect: {situation: waiting, rules: [renew], commands: [{RenewLease: {record.sync_set: []}}]}
  - at: 3.1s
    given:
      lease: {sync_set: []}
      held_lease: {sent: 0.1s ago, record: {sync_set: []}}
      service: {sync_names: [pg2], replicas: [{name: pg2, sync: true, heard: 3.3s ago}]}
    expect: {situation: waiting, rules: [sync-names], commands: [{SetSyncNames: {names: []}}]}
  - at: 3.2s
    given: {service: {sync_names: [], replicas: [{name: pg2, heard: 3.4s ago}]}}
    expect: {situation: leading, rules: [], commands: []}
  - at: 20s
    given:
      last_read_at: 0.1s ago
      held_lease: {sent: 0.1s ago}
      service: {replicas: [{name: pg2, heard: 20.2s ago}, {name: pg2, sender: 101}]}
    expect: {situation: leading, rules: [], commands: []}
  - at: 21s
    given: {last_read_at: 0.1s ago, held_lease: {sent: 0.1s ago}, service: {replicas: [{name: pg2, sender: 101}]}}
    expect: {situation: leading, rules: [sync-names], commands: [{SetSyncNames: {names: [pg2]}}]}
