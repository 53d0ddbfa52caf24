about: The lease is renewed normally, but this voter has been unable to use the primary for quorum.patience. It votes down.
given: {observation: {writable: false, since: 9.8s ago}}
expect: {situation: following, rules: [], commands: [], wakes_within: 0.2s}
then:
  - at: 0.2s
    given: {observation: {asked: 0s ago}}
    expect: {situation: following, rules: [vote-for-failover], commands: [CastVote]}
