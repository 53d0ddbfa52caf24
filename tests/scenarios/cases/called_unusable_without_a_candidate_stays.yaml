about: A quorum cannot use the primary, but no other member is eligible. The leader keeps the lease.
given:
  node: pg1
  votes: {pg2: down, pg3: down}
  members: {pg2: {problem: its disk is full}, pg3: {state: down}}
expect: {situation: called_unusable, rules: [], commands: []}
