about: The epoch in which the switchover was requested has ended, and the target is now the primary. It marks the request as done.
given: {node: pg1, lease: {lost_bytes: 0}, intents: [{kind: switchover, to: pg1, epoch: 6}]}
expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {outcome: done, sentence: pg1 is now the leader}}]}
