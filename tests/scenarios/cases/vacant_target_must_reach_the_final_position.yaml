about: >-
  The switchover target takes the lease only when it has reached the old leader's final position. Otherwise the old leader has
  restart_timeout after takeover_wait to take it back, and then the usual order applies.
given:
  node: pg3
  lease: {state: vacated, moved: 0s ago, heir: pg3, final_position: [3, 5100]}
  service: {stopped_for_epoch: 7, upstream: none, position: [3, 5000]}
  members: {pg2: {stopped_for_epoch: 7, upstream: none}}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 15.7s
    expect: {situation: vacant, rules: [], commands: []}
  - at: 16.2s
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
