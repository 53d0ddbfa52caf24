about: During a pause, the VIP is neither removed nor assigned, whatever happens to the service. No hooks run.
given: {node: pg1, lease: {paused: true}, group: {hooks: [elected, defeated]}, service: {state: down, since: 60s ago}, vips: [present]}
expect: {situation: crashed, rules: [], commands: []}
then:
  - at: 0.1s
    given: {service: {state: primary, sealed: false}, vips: [absent]}
    expect: {situation: paused, rules: [], commands: []}
