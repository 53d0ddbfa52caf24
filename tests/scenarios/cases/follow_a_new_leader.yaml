about: Another member is now the leader, and this node's history is a prefix of the leader's. This node follows it.
given: {service: {upstream: pg3}}
expect: {situation: rejoining, rules: [follow], commands: [{FollowLeader: {leader: pg1}}]}
