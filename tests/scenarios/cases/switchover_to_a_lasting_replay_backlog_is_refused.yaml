about: The backlog of the requested standby outlasts the wait. The sync set was not moved to it, and the operator is told the reason.
given:
  node: pg1
  group: {durability: sync}
  lease: {sync_set: [pg2]}
  intents: [{kind: switchover, to: pg3, seen: 29.9s ago}]
  members: {pg3: {replay_lag_bytes: 65011712}}
expect: {situation: leading, rules: [], commands: []}
then:
  - at: 0.2s
    expect:
      situation: leading
      rules: [finish-intent]
      commands:
        - FinishIntent:
            outcome: refused
            sentence: "pg3 still has 62.0 MiB of WAL to replay, and clients would have to wait for it. Check for queries that block replay on pg3"
