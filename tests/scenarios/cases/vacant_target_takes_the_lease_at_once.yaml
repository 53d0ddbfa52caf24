about: The switchover target has every write, and takes the lease without waiting for the other members.
given:
  node: pg3
  lease: {state: vacated, moved: 0.02s ago, heir: pg3, final_position: [3, 5000]}
  service: {stopped_for_epoch: 7, upstream: none}
expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
