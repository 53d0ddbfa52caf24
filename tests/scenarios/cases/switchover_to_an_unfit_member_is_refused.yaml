about: A switchover waits until every node has repeated its tests. One of them finds the target unfit, so the primary is not stopped.
given: {node: pg1, intents: [{kind: switchover, to: pg3}], members: {pg2: {preconditions: {}}}}
expect: {situation: leading, rules: [], commands: []}
then:
  - at: 0.1s
    given: {members: {pg2: {preconditions: {has_tested: true, unfit: pg3}}}}
    expect:
      situation: leading
      rules: [finish-intent]
      commands: [{FinishIntent: {outcome: refused, sentence: "pg3 is not fit to lead [port]: it is closed"}}]
