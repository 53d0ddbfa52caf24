about: The epoch that the switchover spoke of is over and the wanted member leads and takes writes.
given: {node: pg1, intents: [{kind: switchover, to: pg1, epoch: 6}]}
expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {outcome: done, sentence: pg1 is now the leader}}]}
