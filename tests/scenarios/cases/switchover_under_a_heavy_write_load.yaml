about: >-
  The primary writes twice max_lag a second, and a standby's last report is a second old, as Redis' always is. The standby is not mistaken
  for one that lags, and the lease is released to it after its next heartbeat.
given: {node: pg1, group: {members: {pg1: {}, pg2: {}}}}
expect: {situation: leading}
then:
  - at: 1.6s
    given:
      intents: [{kind: switchover}]
      service: {position: [3, 8200], replicas: [{name: pg2, flushed: 6200}]}
      members: {pg2: {position: [3, 6200]}}
    expect: {situation: stepping_down, rules: [switch-over], commands: [{StopService: {cause: switchover}}]}
  - at: 1.7s
    given: {service: {state: down, since: 0.1s ago, position: [3, 8300], replicas: []}, outcomes: {FenceService: {ended: 0s ago}}}
    expect: {commands: []}
  - at: 1.8s
    given: {members: {pg2: {position: [3, 8300], receiving: false}}}
    expect: {rules: [release-lease], commands: [{VacateLease: {record.heir: pg2}}]}
