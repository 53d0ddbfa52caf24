about: Another member has more data, or the members belong to two clusters. This node does not bootstrap the group.
given: {lease: none, service: {state: standby}, confirmations: {pg1: {position: [3, 6000]}, pg2: {}, pg3: {}}}
expect: {situation: unformed, rules: [], commands: []}
then:
  - at: 0.1s
    given: {confirmations: {pg1: {position: [1, 10], system_identifier: other}}}
    expect: {situation: unformed, rules: [], commands: []}
