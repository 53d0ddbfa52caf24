about: A switchover names its target. For takeover_wait no other member takes the lease, not even the best candidate.
given:
  lease: {state: vacated, moved: 0.2s ago, heir: pg3, final_position: [3, 5000]}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 4s
    expect: {situation: vacant, rules: [], commands: []}
  - at: 5.5s
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
