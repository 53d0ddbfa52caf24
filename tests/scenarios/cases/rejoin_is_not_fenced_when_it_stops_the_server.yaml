about: A rejoin stops the server, whose main process may exit before the others. Fencing would cancel the rewind, and force a base backup.
given:
  service: {state: crashed}
  in_flight: [RejoinService]
expect: {rules: [service-busy], commands: []}
then:
  - at: 1s
    given: {in_flight: []}
    expect: {rules: [fence-remaining-processes], commands: [FenceService]}
