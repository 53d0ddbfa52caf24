about: >-
  A VIP on a node that is not the leader is removed, whether it was added manually or by an earlier run. A removal preempts other VIP
  commands.
given: {node: pg2, vips: [present], in_flight: [ProbeRoutes]}
expect: {situation: following, rules: [remove-vips], commands: [DropRoutes]}
then:
  - at: 0.1s
    given: {in_flight: [DropRoutes]}
    expect: {rules: [remove-vips], commands: []}
  - at: 0.2s
    given: {in_flight: [], vips: [{present: unknown}]}
    expect: {rules: [remove-vips], commands: [DropRoutes]}
  - at: 0.3s
    given: {outcomes: {DropRoutes: {ok: false, ended: 0s ago}}}
    expect: {rules: [], commands: []}
  - at: 0.6s
    given: {vips: [absent]}
    expect: {rules: [], commands: []}
