about: >-
  A renewal that adds pg2 to the sync set was sent, and its response was lost. Until its outcome is known, commits wait for pg2 although it
  is gone.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: []}
  held_lease: {sent: 0.9s ago, attempts: [{sent: 0.5s ago, sync_set: [pg2]}]}
  service: {sync_names: [pg2], replicas: [{name: pg3}]}
expect: {situation: leading, rules: [], commands: []}
