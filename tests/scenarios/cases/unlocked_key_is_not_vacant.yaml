about: A lease key without a session still belongs to the leader until the lease expires. No other node takes it.
given:
  lease: {locked_by: none, moved: 2s ago}
  service: {stopped_for_epoch: 7, upstream: none}
expect: {situation: rejoining, rules: [follow], commands: [FollowLeader]}
