about: Too little of the lease is left to fence in time, so the promotion waits for a renewal.
given: {node: pg1, held_lease: {sent: 4.3s ago}, lease: {moved: 4.3s ago}, service: {state: standby}, in_flight: [RenewLease]}
expect: {situation: promoting, rules: [lease-busy, promote], commands: [PromoteService], wakes_within: 0.21s}
then:
  - at: 0.2s
    expect: {situation: promoting, rules: [lease-busy], commands: []}
