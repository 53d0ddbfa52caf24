about: >-
  A Redis primary is demoted for a switchover, and its lease is released without a kill. Once a promotion has been attempted, the demotion
  proves nothing any more.
given: {node: pg1, group: {engine: redis}, intents: [{kind: switchover, to: pg3}]}
expect: {situation: stepping_down, rules: [switch-over], commands: [{StopService: {cause: switchover, successor: pg3}}]}
then:
  - at: 0.3s
    given:
      service: {state: standby, upstream: none, receiving: false, since: 0s ago, position: [3, 90005128]}
      outcomes: {StopService: {ended: 0s ago, command: {successor: pg3}}}
    expect:
      situation: stepping_down
      rules: [release-lease]
      commands: [{VacateLease: {record.heir: pg3, record.final_position: [3, 90005128], record.lost_bytes: 0}}]
  - at: 0.4s
    given: {outcomes: {PromoteService: {ended: 0s ago, ok: false}}}
    expect: {situation: promoting, commands: []}
