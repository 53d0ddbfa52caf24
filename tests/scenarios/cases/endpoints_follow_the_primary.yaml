about: >-
  Endpoints are pointed to this node once its service accepts writes, without waiting for other commands. They are released when it no
  longer does.
given:
  node: pg1
  service: {state: standby}
  in_flight: [PromoteService]
  endpoints: [none]
expect: {situation: promoting, rules: [service-busy], commands: []}
then:
  - at: 0.1s
    given: {service: {state: primary}}
    expect: {rules: [service-busy, update-endpoints], commands: [{PointSignposts: {epoch: 7}}]}
  - at: 0.101s
    given: {in_flight: [PointSignposts]}
    expect: {rules: [endpoints-busy], commands: []}
  - at: 0.2s
    given: {in_flight: [], endpoints: [7]}
    expect: {situation: leading, rules: [], commands: []}
  - at: 0.3s
    given: {endpoints: [7, 6]}
    expect: {rules: [update-endpoints], commands: [PointSignposts]}
  - at: 0.4s
    given: {endpoints: [7], service: {state: unknown}}
    expect: {rules: [], commands: []}
  - at: 0.5s
    given: {service: {state: standby}}
    expect: {rules: [promote, stop-updating-endpoints], commands: [PromoteService, RestSignposts]}
