about: A switchover has stopped waiting for a node's tests. Its result says that they are unknown.
given: {node: pg1, lease: {lost_bytes: 0}, intents: [{kind: switchover, to: pg1, epoch: 6}], members: {pg2: {preconditions: {}}}}
expect:
  situation: leading
  rules: [finish-intent]
  commands:
    - FinishIntent:
        outcome: done
        sentence: pg1 is now the leader. The preconditions on pg2 were not tested in time, so their result is unknown
