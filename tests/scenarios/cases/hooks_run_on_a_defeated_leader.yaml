about: >-
  A node that ran its elected hook runs its defeated hook once it has lost the lease and its VIP. A hook that keeps failing is not retried
  for ever.
given: {node: pg2, group: {hooks: [elected, defeated]}, last_hook_run: {epoch: 6, role: elected}, vips: [present]}
expect: {situation: following, rules: [remove-vips], commands: [DropRoutes]}
then:
  - at: 0.1s
    given: {vips: [absent]}
    expect: {rules: [run-hooks], commands: [{RunHooks: {role: defeated, epoch: 6}}]}
  - at: 20s
    given:
      lease: {moved: 0.1s ago}
      last_read_at: 0s ago
      outcomes: {RunHooks: {ok: false, failures: 3, ended: 15s ago, command: {role: defeated, epoch: 6}}}
    expect: {rules: [], commands: []}
  - at: 20.1s
    given: {last_hook_run: {epoch: 6, role: defeated}, outcomes: {RunHooks: {ok: true, failures: 0, ended: 0s ago}}}
    expect: {rules: [], commands: []}
