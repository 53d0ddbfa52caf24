about: >-
  pg2 was the leader before pg1. It disconnects its clients while the DNS record is not right, and finally when the record has pointed to pg1
  for its TTL and a margin.
given:
  group: {dns_ttl: 5s}
  lease: {promotions: [[6, pg2, 2, 1, 1000], [7, pg1, 3, 2, 3000]]}
  outcomes: {StartService: {}}
  members: {pg1: {points_here: [false]}}
expect: {situation: following, rules: []}
then:
  - at: 9.9s
    expect: {rules: [], wakes_within: 0.1s}
  - at: 10s
    expect: {rules: [disconnect-clients], commands: [{DisconnectClients: {older_than_s: 0, is_final: false}}]}
  - at: 60s
    given: {members: {pg1: {points_here: [true]}}}
    expect: {rules: []}
  - at: 66.9s
    expect: {rules: [], wakes_within: 0.1s}
  - at: 67.5s
    expect: {rules: [disconnect-clients], commands: [{DisconnectClients: {older_than_s: 0.5}}]}
  - at: 68s
    given: {outcomes: {DisconnectClients: {}}}
    expect: {rules: []}
  - at: 69s
    given: {node: pg3, outcomes: {DisconnectClients: {command: {epoch: 5}}}}
    expect: {rules: []}
