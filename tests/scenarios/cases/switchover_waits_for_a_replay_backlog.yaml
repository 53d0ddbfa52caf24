about: >-
  The requested standby has received all WAL but has 62 MiB to replay, for which clients would have to wait. The primary keeps running until
  the backlog is gone. Once it is being stopped, a new backlog no longer changes the outcome.
given: {node: pg1, intents: [{kind: switchover, to: pg3}], members: {pg3: {replay_lag_bytes: 65011712}}}
expect: {situation: leading, rules: [], commands: []}
then:
  - at: 0.1s
    given: {members: {pg3: {replay_lag_bytes: 8192}}}
    expect: {situation: stepping_down, rules: [switch-over], commands: [{StopService: {cause: switchover}}]}
  - at: 0.2s
    given: {in_flight: [StopService], members: {pg3: {replay_lag_bytes: 65011712}}}
    expect: {situation: stepping_down, rules: [service-busy], commands: []}
  - at: 0.3s
    given: {in_flight: [], service: {state: down, since: 0.1s ago, position: [3, 5128]}, outcomes: {FenceService: {ended: 0s ago}}}
    expect: {situation: crashed, rules: [release-lease], commands: [{VacateLease: {record.heir: pg3, record.cause: switchover}}]}
