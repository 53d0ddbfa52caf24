about: >-
  This node could not read the coordinator for a while, and the lease is still its own. A restored coordinator would show the same. So it
  waits for a heartbeat from each other voter, which would report a later lease, or for takeover_wait.
given:
  node: pg1
  held_lease: none
  service: {state: standby, upstream: none}
  lease: {moved: 2s ago}
  connected_since: 0.5s ago
  members: {pg2: {heard: 0.6s ago}, pg3: {heard: 0.2s ago}}
expect: {rules: [], commands: []}
then:
  - at: 0.4s
    given: {members: {pg2: {heard: 0.1s ago}}}
    expect:
      rules: [reacquire-lease]
      commands: [{TakeLease: {record.epoch: 8, votes: []}}]
