about: While the group is paused, nothing is started, stopped, killed or promoted. The operator does that manually.
given:
  node: pg1
  lease: {paused: true}
  service: {state: down, since: 60s ago}
expect: {situation: crashed, rules: [], commands: []}
then:
  - at: 0.1s
    given: {service: {state: hung, since: 60s ago}}
    expect: {situation: hung, rules: [], commands: []}
  - at: 0.2s
    given: {service: {state: crashed}}
    expect: {situation: crashed, rules: [], commands: []}
  - at: 0.3s
    given: {service: {state: standby}}
    expect: {situation: promoting, rules: [], commands: []}
  - at: 0.4s
    given: {service: {state: primary, sealed: false}, fences: {standing: []}}
    expect: {situation: paused, rules: [], commands: []}
