about: >-
  The lease has expired. The service is killed before the VIP is removed, so that its last packets can still be sent from that address. A
  fence that hangs is not waited for.
given: {node: pg1, held_lease: {sent: 5.2s ago}, lease: {moved: 5.2s ago}, vips: [present]}
expect: {situation: late, rules: [fence-expired], commands: [FenceService]}
then:
  - at: 0.1s
    given: {in_flight: [{FenceService: {since: 0.1s ago}}]}
    expect: {rules: [fence-expired], commands: [], wakes_within: 0.41s}
  - at: 0.6s
    expect: {rules: [fence-expired, remove-vips], commands: [DropRoutes]}
  - at: 0.7s
    given: {in_flight: [], service: {state: down, since: 0s ago}}
    expect: {rules: [fence-crashed, remove-vips], never: [RaiseRoutes]}
