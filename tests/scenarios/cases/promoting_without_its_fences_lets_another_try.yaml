about: >-
  A required fence became unavailable between the election and the promotion. The leader fences its service, so that another member can try.
given: {node: pg1, service: {state: standby}, fences: {standing: [seal]}}
expect: {situation: promoting, rules: [fence-failed-promotion], commands: [FenceService]}
