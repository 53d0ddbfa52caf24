about: The lease has expired, and the watchdog cannot suspend. The agent fences the service first, and does not renew.
given: {node: pg1, held_lease: {sent: 5.2s ago}, lease: {moved: 5.2s ago}}
expect: {situation: late, rules: [fence-expired], commands: [{FenceService: {cause: the lease expired}}], reason: "This node's lease has expired, and the service cannot be suspended or cannot continue. Kill it immediately."}
then:
  - at: 0.1s
    given: {in_flight: [FenceService]}
    expect: {situation: late, rules: [fence-expired], commands: []}
