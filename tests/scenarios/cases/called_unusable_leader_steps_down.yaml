about: >-
  The leader's agent is healthy and renews, but a quorum cannot use its service. Another member is eligible, so the leader steps down.
given:
  node: pg1
  votes: {pg2: down, pg3: down}
expect: {situation: called_unusable, rules: [step-down-voted-down], commands: [{StopService: {cause: a quorum of voters reports the service as down}}]}
then:
  - at: 1s
    given: {service: {state: down, since: 0.1s ago}, outcomes: {FenceService: {ended: 0.05s ago}}}
    expect:
      situation: crashed
      rules: [release-lease]
      commands: [{VacateLease: {record.state: vacated, record.forced_epochs: [7], record.cause: a quorum of voters reported the service as down}}]
