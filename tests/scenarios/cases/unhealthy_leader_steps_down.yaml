about: >-
  The leader's service fails its health checks, and another member is healthy. The leader stops cleanly and releases the lease. If no other
  member is healthy it stays, because an unhealthy primary is better than none.
given:
  node: pg1
  service: {unwell: "edge: answered 502"}
expect: {situation: leading, rules: [step-down-for-better-member], commands: [StopService]}
then:
  - at: 0.1s
    given: {service: {unwell: "edge: answered 502"}, members: {pg2: {problem: "edge: answered 502"}, pg3: {problem: "edge: answered 502"}}}
    expect: {situation: leading, commands: []}
  - at: 0.2s
    given:
      service: {state: down, since: 0.15s ago, unwell: "edge: answered 502"}
      members: {pg2: {problem: ""}, pg3: {problem: ""}}
      outcomes: {FenceService: {ended: 0.1s ago}}
    expect: {rules: [release-lease], commands: [VacateLease]}
