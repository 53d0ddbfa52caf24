about: >-
  A node that ran its elected hook runs its defeated hook once it has lost the lease and its VIP. A hook that keeps failing is not retried
  for ever.
given: {node: pg2, group: {hooks: [elected, defeated]}, told: {epoch: 6, role: elected}, routes: [present]}
expect: {situation: following, rules: [routes-drop], commands: [DropRoutes]}
then:
  - at: 0.1s
    given: {routes: [absent]}
    expect: {rules: [hooks-run], commands: [{RunHooks: {role: defeated, epoch: 6}}]}
  - at: 20s
    given:
      lease: {moved: 0.1s ago}
      answered: 0s ago
      outcomes: {RunHooks: {ok: false, failures: 3, ended: 15s ago, command: {role: defeated, epoch: 6}}}
    expect: {rules: [], commands: []}
  - at: 20.1s
    given: {told: {epoch: 6, role: defeated}, outcomes: {RunHooks: {ok: true, failures: 0, ended: 0s ago}}}
    expect: {rules: [], commands: []}
