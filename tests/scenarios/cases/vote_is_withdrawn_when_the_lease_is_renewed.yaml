about: >-
  The voter has voted down, the lease is renewed again, and quorum.patience has not passed. The vote is withdrawn by a committed write.
given: {votes: {pg2: {index: 71}}, observation: {writable: false, since: 4s ago}}
expect:
  situation: following
  rules: [withdraw-vote]
  commands: [{CastVote: {down: false, expected_index: 71}}]
