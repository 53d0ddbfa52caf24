about: >-
  The switchover target takes the lease only when it has reached the old leader's final position. Otherwise the usual order applies after
  takeover_wait.
given:
  node: pg3
  lease: {state: vacated, moved: 0s ago, heir: pg3, final_position: [3, 5100]}
  service: {stopped_for_epoch: 7, upstream: none, position: [3, 5000]}
  members: {pg2: {stopped_for_epoch: 7, upstream: none}}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 5.7s
    expect: {situation: vacant, rules: [], commands: []}
  - at: 6.2s
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
