about: A former leader stops managing its endpoints. It does not point them elsewhere, because the next leader does that.
given: {node: pg2, endpoints: [6]}
expect: {situation: following, rules: [stop-updating-endpoints], commands: [RestSignposts]}
then:
  - at: 0.1s
    given: {endpoints: [none]}
    expect: {rules: [], commands: []}
