about: A node without a required fence does not promote its service, even if no other member is eligible.
given:
  node: pg1
  service: {state: standby}
  fences: {standing: [seal]}
  members: {pg2: none, pg3: none}
expect: {situation: promoting, rules: [], commands: []}
