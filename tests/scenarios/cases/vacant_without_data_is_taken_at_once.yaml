about: >-
  A service without data has no upstream and no final positions to wait for, so the free lease is taken as soon as it is seen. All positions
  are equal, so priority and name decide.
given:
  node: pg2
  group: {engine: service, members: {pg1: {}, pg2: {}, pg3: {}}}
  lease: {state: vacated, moved: 0s ago}
  service: {position: [1, 0], upstream: none}
  members: {pg1: {state: down, position: [1, 0]}, pg3: {position: [1, 0], upstream: none}}
expect: {situation: vacant, commands: [TakeLease]}
then:
  - at: 0.1s
    given: {lease: {state: held, holder: pg3}, members: {pg3: {state: primary}}}
    expect: {situation: following, commands: []}
