about: An agent that restarts on the leader keeps the assigned VIP, both before and after it has read the lease. The VIP does not flap.
given:
  node: pg1
  held_lease: none
  last_read_at: never
  fences: {armed: {epoch: 7, deadline: in 3s}}
  service: {state: primary}
  vips: [present]
expect: {situation: blind, rules: [], commands: []}
then:
  - at: 0.1s
    given: {last_read_at: 0s ago, held_lease: {sent: unknown, adopted_deadline: in 3s}}
    expect: {situation: leading, never: [DropRoutes, RaiseRoutes]}
