about: >-
  While one member's final position is missing, a lower-ranked candidate waits both for that and for its rank. It wakes up when the first
  wait ends, because its attempt is then due sooner.
given:
  node: pg3
  group: {members: {pg1: {}, pg2: {}, pg3: {priority: 80}, pg4: {}}}
  lease: {state: vacated, moved: 0s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg2: {stopped_for_epoch: 7, upstream: none}}
expect: {situation: vacant, rules: [], commands: [], wakes_within: 0.5s}
then:
  - at: 0.3s
    expect: {situation: vacant, rules: [], commands: [], wakes_within: 0.21s}
  - at: 0.51s
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
