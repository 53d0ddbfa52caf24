about: >-
  The leader's service exits by itself. The error hook runs at once, in parallel with the fence. When the service is the primary again in
  the same epoch, the elected hook runs again.
given:
  node: pg1
  group: {hooks: [elected, defeated, error]}
  last_hook_run: {epoch: 7, role: elected}
  service: {state: down, since: 0.02s ago}
expect: {situation: crashed, rules: [fence-crashed, run-hooks], commands: [FenceService, {RunHooks: {role: error, epoch: 7}}]}
then:
  - at: 0.2s
    given: {last_hook_run: {epoch: 7, role: error}, service: {state: primary}}
    expect: {commands: [{RunHooks: {role: elected, epoch: 7}}]}
