about: >-
  The service crashes in failsafe mode. A release would hang like the renewals, so the service is restarted under the extended lease.
given:
  node: pg1
  group: {failsafe: true}
  last_read_at: 2s ago
  held_lease: {sent: 2s ago, promised: 0.3s ago, asked: 0.3s ago, attempts: [{sent: 0.2s ago}]}
  in_flight: [RenewLease]
  service: {state: down, since: 0.2s ago}
  outcomes: {FenceService: {ended: 0.1s ago}}
expect: {situation: crashed, rules: [lease-busy, restart-in-place], commands: [StartService], never: [VacateLease]}
then:
  - at: 1s
    given:
      service: {state: standby, since: 0.2s ago, upstream: none}
      held_lease: {promised: 0.5s ago, asked: 0.5s ago}
      outcomes: {StartService: {ended: 0.1s ago}}
    expect: {situation: promoting, rules: [lease-busy, promote], commands: [PromoteService]}
