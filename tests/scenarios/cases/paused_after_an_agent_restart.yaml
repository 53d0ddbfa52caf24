about: >-
  The leader's agent was stopped for maintenance during a pause. Its service accepts writes, and the paused lease is its own. Nothing is
  fenced.
given:
  node: pg1
  lease: {moved: 600s ago, paused: true}
  held_lease: none
  service: {state: primary}
expect: {situation: paused, rules: [], commands: []}
