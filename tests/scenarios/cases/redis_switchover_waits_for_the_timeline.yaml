about: A Redis has just been promoted. It is not demoted before its successor knows the new timeline, and the request is not refused either.
given:
  node: pg1
  group: {engine: redis}
  lease: {wrote_to: [3, 3000]}
  intents: [{kind: switchover, to: pg3}]
  members: {pg3: {position: [2, 3000]}}
  service: {position: [3, 3000]}
expect: {commands: []}
then:
  - at: 0.2s
    given: {members: {pg3: {position: [3, 3000]}}}
    expect: {rules: [switch-over], commands: [{StopService: {successor: pg3}}]}
