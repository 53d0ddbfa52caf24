about: The service alone crashed. Its agent proves that it is gone and gives the lease up, so that the others need no clock.
given: {node: pg1, service: {state: down, since: 0.02s ago}}
expect: {situation: crashed, rules: [fence-crashed], commands: [FenceService]}
then:
  - at: 0.02s
    given: {outcomes: {FenceService: {ended: 0s ago}}}
    expect:
      situation: crashed
      rules: [give-up]
      commands:
        - VacateLease:
            record.epoch: 7
            record.sequence: 41
            record.state: vacated
            record.heir: null
            record.cause: the service crashed
