about: An agent that restarts on the leader keeps the assigned VIP, both before and after it has read the lease. The VIP does not flap.
given:
  node: pg1
  tenure: none
  answered: never
  fences: {armed: {epoch: 7, deadline: in 3s}}
  service: {state: primary}
  routes: [present]
expect: {situation: blind, rules: [], commands: []}
then:
  - at: 0.1s
    given: {answered: 0s ago, tenure: {sent: unknown, adopted_deadline: in 3s}}
    expect: {situation: leading, never: [DropRoutes, RaiseRoutes]}
