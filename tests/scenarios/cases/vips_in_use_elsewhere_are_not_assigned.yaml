about: >-
  Another host responds on the VIP, so it is not assigned, and is tried again soon. Once it is assigned here, it is probed periodically.
given: {node: pg1, vips: [{rival: "02:00:00:00:00:02", asked: 0.1s ago}]}
expect: {situation: leading, rules: [], commands: [], wakes_within: 0.41s}
then:
  - at: 0.5s
    expect: {rules: [assign-vips], commands: [RaiseRoutes]}
  - at: 0.6s
    given: {vips: [{present: true, asked: 0s ago}]}
    expect: {rules: [], commands: []}
  - at: 10.7s
    given: {held_lease: {sent: 0.1s ago}, lease: {moved: 0.1s ago}, last_read_at: 0s ago, service: {seen: 0s ago}}
    expect: {situation: leading, rules: [probe-vips], commands: [ProbeRoutes]}
