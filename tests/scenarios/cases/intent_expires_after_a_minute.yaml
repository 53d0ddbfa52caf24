about: An operator request that has not been carried out within a minute ends with the outcome "expired".
given: {node: pg1, service: {state: starting}, intents: [{kind: switchover, seen: 59.5s ago}]}
expect: {situation: stepping_down, rules: [], commands: [], wakes_within: 0.51s}
then:
  - at: 0.5s
    expect: {situation: stepping_down, rules: [finish-intent], commands: [{FinishIntent: {outcome: expired}}]}
