about: The watchdog refuses the deadline for longer than restart_timeout. The leader fences its service, so that another member can try.
given: {node: pg1, service: {state: standby}, fences: {armed: none, refused: not proven}}
expect: {situation: promoting, rules: [], commands: []}
then:
  - at: 9.9s
    given: {held_lease: {sent: 0s ago}, lease: {moved: 0s ago}}
    expect: {situation: promoting, rules: [], commands: [], wakes_within: 0.1s}
  - at: 10s
    expect: {situation: promoting, rules: [fence-failed-promotion], commands: [{FenceService: {cause: the service did not accept writes for 10 s}}]}
