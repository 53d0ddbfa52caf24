about: The leader renews every second, counted from when it sent the last renewal.
given: {node: pg1, held_lease: {sent: 0.4s ago}}
expect: {situation: leading, rules: [], commands: [], wakes_within: 0.6s}
then:
  - at: 0.6s
    expect:
      situation: leading
      rules: [renew]
      commands: [{RenewLease: {record.sequence: 41, record.epoch: 7, relock_entry: null}}]
