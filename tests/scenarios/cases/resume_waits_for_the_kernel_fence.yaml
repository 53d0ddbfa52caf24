about: >-
  The watchdog is armed again, but the port is still permanently open because of the pause. The pause is cleared only when the kernel fence
  is armed too.
given:
  node: pg1
  lease: {moved: 1s ago, paused: true}
  held_lease: {sent: 1s ago}
  fences: {standing: [kernel, seal, watchdog], kernel_epoch: null, paused: false}
  intents: [{kind: resume}]
expect: {situation: paused, rules: [renew], commands: [{RenewLease: {record.paused: true}}]}
then:
  - at: 0.1s
    given: {held_lease: {sent: 0.1s ago}, fences: {kernel_epoch: 7}}
    expect: {situation: paused, rules: [renew], commands: [{RenewLease: {record.paused: false}}]}
