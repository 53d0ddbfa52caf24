about: >-
  The leader could not read the coordinator for a while, and its service was fenced. A restored coordinator would still show its lease, so
  it waits for the other nodes' heartbeats before it promotes.
given:
  node: pg1
  held_lease: {sent: 0.2s ago, began: 60s ago}
  service: {state: standby, upstream: none}
  connected_since: 0.5s ago
  members: {pg2: {heard: 0.5s ago}, pg3: {heard: 0.2s ago}}
expect: {situation: promoting, commands: []}
then:
  - at: 0.4s
    given: {members: {pg2: {heard: 0.1s ago}}}
    expect: {situation: promoting, rules: [promote], commands: [PromoteService]}
  - at: 0.5s
    given: {highest_reported_epoch: 8}
    expect: {situation: went_back, commands: []}
