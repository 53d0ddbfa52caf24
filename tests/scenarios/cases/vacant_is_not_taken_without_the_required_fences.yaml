about: A required fence is unavailable on this node, so it does not take the lease.
given:
  lease: {state: vacated, moved: 1s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  fences: {standing: [seal]}
expect: {situation: vacant, rules: [], commands: []}
