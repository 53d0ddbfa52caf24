about: >-
  The lease has this node's name, but is from another boot. Either this host was rebooted, or a clone with the same name runs a primary. A
  live leader would renew, so this node waits for takeover_wait like any other.
given:
  node: pg1
  held_lease: none
  service: {state: standby, upstream: none}
  lease: {incarnation: elsewhere-1, moved: 2s ago}
expect: {rules: [], commands: []}
then:
  - at: 6s
    expect:
      rules: [reacquire-lease]
      commands: [{TakeLease: {record.epoch: 8, votes: []}}]
