about: A witness runs no service and only observes and votes.
given:
  node: edge1
  group: {witnesses: [edge1]}
  lease: {moved: 3s ago}
  observation: {writable: false}
expect: {situation: silent, rules: [vote-for-failover], commands: [CastVote]}
