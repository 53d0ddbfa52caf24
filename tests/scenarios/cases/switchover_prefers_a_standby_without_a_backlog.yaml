about: The operator names no standby. The first in order has a replay backlog, so the lease goes to the other one.
given: {node: pg1, intents: [{kind: switchover}], members: {pg2: {replay_lag_bytes: 65011712}}}
expect: {situation: stepping_down, rules: [switch-over], commands: [{StopService: {cause: switchover}}]}
then:
  - at: 0.3s
    given: {service: {state: down, since: 0.1s ago, position: [3, 5128]}, outcomes: {FenceService: {ended: 0s ago}}}
    expect: {situation: crashed, rules: [release-lease], commands: [{VacateLease: {record.heir: pg3}}]}
