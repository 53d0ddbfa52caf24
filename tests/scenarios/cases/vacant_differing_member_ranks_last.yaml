about: The first candidate reports a harmless difference from the last leader. The second has the same data, so it takes the lease at once.
given:
  node: pg3
  lease: {state: vacated, moved: 0s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg2: {stopped_for_epoch: 7, upstream: none, preconditions: {differs: true}}}
expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
