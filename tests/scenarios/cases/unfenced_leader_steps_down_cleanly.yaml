about: A required fence is unavailable. The leader stops its service cleanly while its lease is still valid, and then releases the lease.
given: {node: pg1, fences: {standing: [seal], watchdog_alive: false}}
expect: {situation: unfenced, rules: [step-down-unfenced], commands: [StopService]}
then:
  - at: 0.2s
    given: {service: {state: down, since: 0s ago}}
    expect: {situation: crashed, rules: [fence-crashed], commands: [FenceService]}
  - at: 0.3s
    given: {outcomes: {FenceService: {ended: 0s ago}}}
    expect:
      situation: crashed
      rules: [release-lease]
      commands: [{VacateLease: {record.cause: "required fencing is not available: watchdog"}}]
