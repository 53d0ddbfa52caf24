about: Failsafe mode is disabled for the group. The leader requests no acknowledgements.
given: {node: pg1, held_lease: {sent: 3s ago, attempts: [{sent: 1s ago}]}, in_flight: [RenewLease]}
expect: {situation: leading, rules: [lease-busy], commands: []}
