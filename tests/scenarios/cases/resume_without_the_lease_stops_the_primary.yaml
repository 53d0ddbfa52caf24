about: The paused leader has lost its lease, and its service is still the primary. It is left running until a resume needs the lease.
given:
  node: pg1
  lease: {moved: 600s ago, paused: true}
  held_lease: none
  service: {state: primary}
expect: {situation: paused, rules: [], commands: []}
then:
  - at: 0.1s
    given: {intents: [{kind: resume}]}
    expect: {situation: paused, rules: [stop-for-resume], commands: [StopService]}
