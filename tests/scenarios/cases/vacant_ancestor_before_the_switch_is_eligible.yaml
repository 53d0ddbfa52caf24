about: A member that is still on the parent timeline, and not past the switch point, shares the group's history and is eligible.
given:
  lease: {state: vacated, moved: 1s ago}
  service: {stopped_for_epoch: 7, upstream: none, position: [2, 3000]}
  members: {pg1: {position: [3, 3100]}, pg3: none}
expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
