about: Promotion has failed three times, and another member is eligible. The leader fences its service and releases the lease.
given:
  node: pg1
  service: {state: standby}
  outcomes: {PromoteService: {ok: false, failures: 3, ended: 0.1s ago}}
expect: {situation: promoting, rules: [fence-failed-promotion], commands: [{FenceService: {cause: promotion keeps failing}}]}
then:
  - at: 0.2s
    given: {service: {state: down, since: 0.1s ago}, outcomes: {FenceService: {ended: 0s ago}}}
    expect:
      situation: crashed
      rules: [release-lease]
      commands: [{VacateLease: {record.cause: promotion keeps failing}}]
