about: >-
  The service accepts writes in a group that has never had a lease. It is stopped cleanly, not killed, so that its member can confirm the
  bootstrap.
given: {lease: none, service: {state: primary}, members: {pg1: {state: down}, pg3: {state: down}}}
expect: {situation: stray_primary, rules: [stop-for-bootstrap], commands: [StopService]}
then:
  - at: 0.1s
    given: {in_flight: [StopService]}
    expect: {situation: stray_primary, rules: [service-busy], commands: []}
