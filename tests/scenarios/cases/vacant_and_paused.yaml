about: No node takes over in a paused group.
given:
  lease: {state: vacated, moved: 60s ago, paused: true}
  service: {stopped_for_epoch: 7, upstream: none}
expect: {situation: paused, rules: [], commands: []}
