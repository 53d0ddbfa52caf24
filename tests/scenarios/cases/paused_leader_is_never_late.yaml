about: >-
  The pause is committed. The lease does not expire for the leader either, although the coordinator has been unreachable for a minute.
given:
  node: pg1
  lease: {moved: 60s ago, paused: true}
  held_lease: {sent: 60s ago}
  service: {sealed: false}
  fences: {armed: {epoch: 7, deadline: 55s ago}}
  last_read_at: 60s ago
expect: {situation: paused, rules: [renew], commands: [RenewLease]}
