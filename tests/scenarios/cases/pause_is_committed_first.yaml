about: >-
  An operator pauses the group. The record is written first, then the fences are disarmed, and the seal is removed last. Only then is the
  request done.
given: {node: pg1, intents: [{kind: pause}]}
expect: {situation: leading, rules: [renew], commands: [{RenewLease: {record.paused: true}}]}
then:
  - at: 0.2s
    given: {lease: {paused: true}, fences: {paused: false}}
    expect: {situation: paused, rules: [], commands: []}
  - at: 0.3s
    given: {fences: {paused: true}}
    expect: {situation: paused, rules: [unseal], commands: [UnsealService]}
  - at: 0.4s
    given: {service: {sealed: false}}
    expect:
      situation: paused
      rules: [finish-intent]
      commands: [{FinishIntent: {outcome: done}}]
