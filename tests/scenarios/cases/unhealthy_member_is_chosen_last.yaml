about: >-
  The leader has released the lease, and no member is healthy. The best one takes the lease nevertheless. A healthy one would have been
  preferred.
given:
  node: pg2
  lease: {state: vacated, moved: 1s ago}
  service: {stopped_for_epoch: 7, upstream: none, receiving: false}
  members: {pg1: {state: down}, pg2: {problem: its backends are gone}, pg3: {problem: its backends are gone, stopped_for_epoch: 7}}
expect: {commands: [TakeLease]}
