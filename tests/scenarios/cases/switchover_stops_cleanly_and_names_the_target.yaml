about: >-
  An operator requests a switchover, and the target is ready. The service is stopped cleanly, and the lease is released to the target alone,
  with the final position. The completed shutdown counts as a fence only if the data is sealed.
given: {node: pg1, intents: [{kind: switchover, to: pg3}]}
expect: {situation: stepping_down, rules: [switch-over], commands: [{StopService: {cause: switchover}}]}
then:
  - at: 0.2s
    given: {in_flight: [StopService]}
    expect: {situation: stepping_down, rules: [service-busy], commands: []}
  - at: 0.3s
    given:
      in_flight: []
      service: {state: down, since: 0s ago, position: [3, 5128], is_position_final: true, sealed: false}
      outcomes: {StopService: {ended: 0s ago}}
    expect: {situation: stepping_down, rules: [fence-crashed], commands: [FenceService]}
  - at: 0.4s
    given: {service: {sealed: true}}
    expect:
      situation: stepping_down
      rules: [release-lease]
      commands: [{VacateLease: {record.heir: pg3, record.final_position: [3, 5128], record.cause: switchover}}]
