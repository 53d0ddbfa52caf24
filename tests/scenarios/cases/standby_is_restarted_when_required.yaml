about: >-
  A standby that needs a restart to work is stopped and started again while the group is healthy. That does not happen during a pause or
  before the bootstrap, when the operator controls the service.
given: {service: {must_restart: "max_connections is 50, and was 100 on the leader"}}
expect: {situation: following, rules: [restart-standby], commands: [{StopService: {immediate: true}}]}
then:
  - at: 0.1s
    given: {lease: {paused: true}, service: {must_restart: "max_connections is 50, and was 100 on the leader"}}
    expect: {situation: paused, rules: [], commands: []}
  - at: 0.2s
    given: {lease: {paused: false}, service: {state: down}}
    expect: {rules: [start], commands: [StartService]}
