about: >-
  The service is killed first, then the VIP is removed, and only then is the lease released. A removal that hangs delays the release by at
  most fence_budget.
given: {node: pg1, service: {state: crashed, since: 0.02s ago}, vips: [present]}
expect: {situation: crashed, rules: [fence-remaining-processes], commands: [FenceService], never: [DropRoutes]}
then:
  - at: 0.02s
    given: {service: {state: down}}
    expect: {rules: [fence-crashed, remove-vips], commands: [FenceService, DropRoutes]}
  - at: 0.03s
    given: {in_flight: [DropRoutes], outcomes: {FenceService: {ended: 0s ago}}}
    expect: {rules: [remove-vips], commands: [], wakes_within: 0.51s}
  - at: 0.04s
    given: {in_flight: [], vips: [absent]}
    expect: {rules: [release-lease], commands: [VacateLease]}
  - at: 0.2s
    given: {vips: [present], outcomes: {DropRoutes: {ok: false, ended: 0.01s ago}}}
    expect: {rules: [], commands: []}
  - at: 0.6s
    expect: {rules: [release-lease, remove-vips], commands: [VacateLease, DropRoutes]}
