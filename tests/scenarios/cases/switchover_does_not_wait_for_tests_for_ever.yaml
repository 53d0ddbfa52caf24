about: One node does not finish its tests. The switchover then relies on the last results.
given: {node: pg1, intents: [{kind: switchover, to: pg3, seen: 11.9s ago}], members: {pg2: {preconditions: {}}}}
expect: {situation: leading, rules: [], commands: []}
then:
  - at: 0.2s
    expect: {situation: stepping_down, rules: [switch-over], commands: [StopService]}
