about: >-
  One of the other voters is dead. This node waits as long as a lease could remain valid without a renewal, and then reacquires its own.
given:
  node: pg1
  held_lease: none
  service: {state: standby, upstream: none}
  lease: {moved: 2s ago}
  connected_since: 0.5s ago
  members: {pg2: {heard: 100s ago}, pg3: {heard: 0.2s ago}}
expect: {rules: [], commands: []}
then:
  - at: 6s
    given: {last_read_at: 0.1s ago, members: {pg3: {heard: 0.1s ago}}}
    expect:
      rules: [reacquire-lease]
      commands: [{TakeLease: {record.epoch: 8, votes: []}}]
