about: >-
  The target lags too much, is already the leader, or is not a member. The request is refused with the reason, and nothing is stopped.
given: {node: pg1, intents: [{kind: switchover, to: pg3}], members: {pg3: {position: [3, 90]}}, service: {replicas: [{name: pg2}, {name: pg3, flushed: 100}]}}
expect:
  situation: leading
  rules: [finish-intent]
  commands: [{FinishIntent: {outcome: refused, sentence: "pg3 is not eligible: replication lag of 4.8 KiB exceeds max_lag of 1000 B"}}]
then:
  - at: 0.1s
    given: {intents: [{kind: switchover, to: pg1}]}
    expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {outcome: refused, sentence: pg1 is already the leader}}]}
  - at: 0.2s
    given: {intents: [{kind: switchover, to: pg9}]}
    expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {sentence: "pg9 is not eligible: not a member of the group"}}]}
