about: >-
  By design, quorum.patience counts from when the leader was allowed to promote. No voter votes against it during a pending fencing wait.
given:
  lease: {debts: [[6, pg3, 5.6, boot-pg3, n39]]}
  observation: {writable: false}
expect: {situation: following, rules: [], commands: []}
then:
  - at: 5s
    given: {lease: {debts: []}}
    expect: {situation: following, rules: [], commands: []}
  - at: 9.9s
    expect: {situation: following, rules: [], commands: [], wakes_within: 0.2s}
  - at: 10s
    expect: {situation: following, rules: [vote-for-failover], commands: [CastVote]}
