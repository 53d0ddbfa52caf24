about: >-
  Only the service crashed. The agent fences it and releases the lease, so that the other nodes need not wait for the lease to expire.
given: {node: pg1, service: {state: down, since: 0.02s ago}}
expect: {situation: crashed, rules: [fence-crashed], commands: [FenceService]}
then:
  - at: 0.02s
    given: {outcomes: {FenceService: {ended: 0s ago}}}
    expect:
      situation: crashed
      rules: [release-lease]
      commands:
        - VacateLease:
            record.epoch: 7
            record.sequence: 41
            record.state: vacated
            record.heir: null
            record.cause: the service crashed
