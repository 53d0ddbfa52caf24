about: A released lease with a pending fencing wait is taken only after takeover_wait, and the new leader inherits the pending wait.
given:
  lease: {state: vacated, moved: 1s ago, debts: [[6, pg3, 5.6]]}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 5s
    expect:
      situation: vacant
      rules: [acquire-lease]
      commands: [{TakeLease: {record.debts: [[6, pg3, 5.6, "", ""]], votes: []}}]
