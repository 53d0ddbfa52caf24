about: The second candidate tries half a second after the first, and wakes up at that time.
given:
  node: pg3
  lease: {state: vacated, moved: 0s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg2: {stopped_for_epoch: 7, upstream: none}}
expect: {situation: vacant, rules: [], commands: [], wakes_within: 0.51s}
then:
  - at: 0.49s
    expect: {situation: vacant, rules: [], commands: [], wakes_within: 0.02s}
  - at: 0.5s
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
