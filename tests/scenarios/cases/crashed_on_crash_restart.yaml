about: >-
  With on_crash set to restart, the service is restarted in place although another member is eligible. After restart_timeout the lease is
  released, also in a crash loop.
given:
  node: pg1
  group: {on_crash: restart}
  service: {state: down, since: 0s ago}
  outcomes: {FenceService: {ended: 0s ago}}
expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
then:
  - at: 5s
    given: {service: {state: starting, since: 0s ago}, held_lease: {sent: 0s ago}}
    expect: {situation: promoting, rules: [], commands: []}
  - at: 8s
    given: {service: {state: down, since: 0s ago}, outcomes: {FenceService: {ended: 0s ago}}, held_lease: {sent: 0s ago}}
    expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
  - at: 10s
    given: {held_lease: {sent: 0s ago}, lease: {moved: 0s ago}}
    expect: {situation: crashed, rules: [release-lease], commands: [{VacateLease: {record.cause: "the service did not accept writes for 10 s"}}]}
