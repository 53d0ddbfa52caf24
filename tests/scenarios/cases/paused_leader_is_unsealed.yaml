about: >-
  During a pause the leader's service is unsealed, so that it comes back as the primary if the operator restarts it. It is sealed again
  before the pause ends, even if the operator has stopped it.
given:
  node: pg1
  lease: {paused: true}
  service: {state: primary, sealed: true}
expect: {situation: paused, rules: [unseal], commands: [UnsealService]}
then:
  - at: 0.1s
    given: {service: {sealed: false}}
    expect: {situation: paused, rules: [], commands: []}
  - at: 0.2s
    given: {service: {state: down, sealed: false}, intents: [{kind: resume}]}
    expect: {rules: [seal], commands: [SealService]}
