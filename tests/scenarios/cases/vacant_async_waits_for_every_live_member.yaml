about: >-
  In async mode, the election waits up to 300 ms for the final positions of all live members, and then continues without the slow one.
given:
  lease: {state: vacated, moved: 0.01s ago}
  service: {stopped_for_epoch: 7, upstream: none}
expect: {situation: vacant, rules: [], commands: [], wakes_within: 0.3s}
then:
  - at: 0.2s
    expect: {situation: vacant, rules: [], commands: []}
  - at: 0.31s
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
