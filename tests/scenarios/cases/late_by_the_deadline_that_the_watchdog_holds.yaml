about: The agent uses the earlier of its own deadline and the one that the watchdog acknowledged.
given: {node: pg1, held_lease: {sent: 0.3s ago}, fences: {armed: {epoch: 7, deadline: in 0.1s}}}
expect: {situation: leading, rules: [], commands: [], wakes_within: 0.1s}
then:
  - at: 0.1s
    expect: {situation: late, rules: [fence-expired], commands: [FenceService]}
