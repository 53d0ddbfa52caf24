about: Candidates are ranked by timeline, then LSN, then priority, then name. The one that is behind tries later.
given:
  node: pg2
  lease: {state: vacated, moved: 0.05s ago}
  service: {stopped_for_epoch: 7, upstream: none, position: [3, 4990]}
  members: {pg1: {position: [3, 4990]}, pg3: {stopped_for_epoch: 7, upstream: none, position: [3, 5000]}}
expect: {situation: vacant, rules: [], commands: [], wakes_within: 0.5s}
