about: A restarted agent adopts the deadline that the watchdog holds, and renews the lease before anything else. Nothing is fenced.
given:
  node: pg1
  held_lease: {sent: unknown, adopted_deadline: in 2s}
  fences: {armed: {epoch: 7, deadline: in 2s}}
expect: {situation: leading, rules: [renew], commands: [RenewLease]}
