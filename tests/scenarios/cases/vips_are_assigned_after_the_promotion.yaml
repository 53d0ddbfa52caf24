about: The VIP is probed during the promotion, and assigned as soon as the service accepts writes. The hooks run last.
given:
  node: pg1
  group: {hooks: [elected]}
  service: {state: standby}
  in_flight: [PromoteService]
  vips: [absent]
expect: {situation: promoting, rules: [service-busy, probe-vips], commands: [ProbeRoutes]}
then:
  - at: 0.1s
    given: {vips: [{asked: 0.02s ago}]}
    expect: {rules: [service-busy], commands: []}
  - at: 0.2s
    given: {service: {state: primary}}
    expect: {rules: [service-busy, assign-vips], commands: [{RaiseRoutes: {epoch: 7}}]}
  - at: 0.201s
    given: {in_flight: [PromoteService, RaiseRoutes]}
    expect: {rules: [service-busy, vips-busy], commands: []}
  - at: 0.21s
    given: {in_flight: [], vips: [{present: true, asked: 0.1s ago}]}
    expect: {situation: leading, rules: [run-hooks], commands: [{RunHooks: {role: elected, epoch: 7}}]}
  - at: 0.22s
    given: {in_flight: [RunHooks]}
    expect: {rules: [hooks-busy], commands: []}
  - at: 0.5s
    given: {in_flight: [], last_hook_run: {epoch: 7, role: elected}}
    expect: {rules: [], commands: []}
