about: The primary is shutting down although the agent did not ask for that, and has no synchronous standby. After 3 s the agent stops it.
given: {node: pg1, service: {state: starting, is_stopping: true}}
expect: {situation: crashed, rules: [], commands: []}
then:
  - at: 2.9s
    given: {held_lease: {sent: 0.1s ago}}
    expect: {rules: [], commands: [], wakes_within: 0.1s}
  - at: 3s
    expect: {rules: [finish-shutdown], commands: [{StopService: {immediate: true}}]}
