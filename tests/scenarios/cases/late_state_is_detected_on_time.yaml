about: No renewal commits. The agent wakes up exactly when its lease ends, even if no watchdog is required.
given: {node: pg1, group: {fences: []}, fences: {armed: none}, held_lease: {sent: 4.6s ago}, lease: {moved: 4.6s ago}, in_flight: [RenewLease]}
expect: {situation: leading, rules: [lease-busy], commands: [], wakes_within: 0.41s}
then:
  - at: 0.4s
    expect: {situation: late, rules: [lease-busy, fence-expired], commands: [FenceService]}
