about: With on_crash set to restart the service starts again in place, though another member could lead; after restart_timeout the lease is given up, also in a loop of crashes.
given:
  node: pg1
  group: {on_crash: restart}
  service: {state: down, since: 0s ago}
  outcomes: {FenceService: {ended: 0s ago}}
expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
then:
  - at: 5s
    given: {service: {state: starting, since: 0s ago}, tenure: {sent: 0s ago}}
    expect: {situation: promoting, rules: [], commands: []}
  - at: 8s
    given: {service: {state: down, since: 0s ago}, outcomes: {FenceService: {ended: 0s ago}}, tenure: {sent: 0s ago}}
    expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
  - at: 10s
    given: {tenure: {sent: 0s ago}, lease: {moved: 0s ago}}
    expect: {situation: crashed, rules: [give-up], commands: [{VacateLease: {record.cause: "the service did not accept writes for 10 s"}}]}
