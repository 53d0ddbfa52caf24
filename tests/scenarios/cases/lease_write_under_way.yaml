about: Only one lease write is in flight at a time, even if the next renewal is due.
given: {node: pg1, held_lease: {sent: 2s ago}, in_flight: [RenewLease]}
expect: {situation: leading, rules: [lease-busy], commands: []}
