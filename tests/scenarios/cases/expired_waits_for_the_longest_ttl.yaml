about: >-
  The ttl was changed. A node waits for the longest takeover_wait of the current record, the previous record and its own configuration.
given:
  group: {ttl: 1s, members: {pg1: {}, pg2: {}}}
  lease: {moved: 5s ago, ttl: 1s, wait: 8s}
  service: {stopped_for_epoch: 7, upstream: none}
  observation: {writable: false}
  votes: {pg2: down}
  members: {pg1: {heard: 5s ago}}
expect: {situation: silent, rules: [], commands: []}
then:
  - at: 3s
    given: {observation: {asked: 0s ago}}
    expect: {situation: expired, rules: [acquire-lease], commands: [TakeLease]}
