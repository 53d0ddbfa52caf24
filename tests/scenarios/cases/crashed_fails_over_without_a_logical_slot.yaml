about: No standby has a copy of the logical slot. That never delays a failover.
given: {node: pg1, service: {state: down, since: 0.1s ago, logical_slots: [app]}, outcomes: {FenceService: {ended: 0s ago}}}
expect: {situation: crashed, rules: [release-lease], commands: [VacateLease]}
