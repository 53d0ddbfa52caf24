about: >-
  The leader's host was rebooted during the pause. A resume lets it reacquire its lease in the next epoch, because no other node could ever
  take it.
given:
  node: pg1
  lease: {moved: 600s ago, paused: true}
  held_lease: none
  service: {state: standby, upstream: none}
expect: {situation: paused, rules: [], commands: []}
then:
  - at: 0.1s
    given: {intents: [{kind: resume}]}
    expect:
      situation: paused
      rules: [reacquire-lease]
      commands: [{TakeLease: {record.epoch: 8, record.paused: false}}]
