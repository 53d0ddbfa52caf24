about: Durability was changed to async. The sync set is removed from the record first, and then commits stop waiting for the standby.
given: {node: pg1, lease: {sync_set: [pg2]}, service: {sync_names: [pg2]}}
expect: {situation: leading, rules: [renew], commands: [{RenewLease: {record.sync_set: null}}]}
then:
  - at: 0.1s
    given: {lease: {sync_set: null}}
    expect: {situation: leading, rules: [sync-names], commands: [{SetSyncNames: {names: []}}]}
