about: After a refused renewal the next one is still overdue, but it is sent only after a short delay.
given:
  node: pg1
  held_lease: {sent: 1.5s ago}
  outcomes: {RenewLease: {ok: false, failures: 5, ended: 0.05s ago}}
expect: {situation: leading, rules: [], commands: [], wakes_within: 0.15s}
then:
  - at: 0.15s
    expect: {situation: leading, rules: [renew], commands: [RenewLease]}
