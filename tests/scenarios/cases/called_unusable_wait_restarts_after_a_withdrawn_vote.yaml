about: A voter withdraws its vote before the leader's time to step down has passed. The wait starts again with the next quorum.
given:
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
expect: {situation: called_unusable}
then:
  - at: 3s
    given: {votes: {pg3: up}}
    expect: {situation: rejoining, never: [TakeLease]}
  - at: 3.1s
    given: {votes: {pg3: down}}
    expect: {situation: called_unusable, never: [TakeLease]}
  - at: 6s
    expect: {situation: called_unusable, never: [TakeLease]}
