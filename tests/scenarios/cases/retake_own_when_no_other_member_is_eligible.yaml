about: >-
  The watchdog killed the service of a frozen agent, and no other member is eligible. The leader reacquires its lease in the next epoch. Two
  of three voters are unreachable, but with an empty sync set neither can have been elected.
given:
  node: pg1
  held_lease: {sent: 10s ago}
  fences: {armed: none}
  lease: {moved: 10s ago, sync_set: []}
  service: {state: down, since: 1s ago}
  members: {pg2: none, pg3: none}
  outcomes: {FenceService: {ended: 0.1s ago}}
expect: {situation: crashed, rules: [reacquire-lease], commands: [TakeLease]}
