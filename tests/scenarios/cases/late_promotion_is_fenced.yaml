about: The lease expired during a promotion. The service is fenced, because it may become writable at any moment.
given: {node: pg1, held_lease: {sent: 5.2s ago}, service: {state: standby}, in_flight: [PromoteService]}
expect: {situation: late, rules: [fence-expired], commands: [FenceService]}
