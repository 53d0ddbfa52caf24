about: >-
  A vote was sent and its response was lost. The key does not show it, but it may commit at any time. A committed withdrawal makes it fail.
given: {vote_is_uncertain: true, votes: {pg2: {down: false, index: 71, epoch: 6}}}
expect: {situation: following, rules: [withdraw-vote], commands: [{CastVote: {down: false, expected_index: 71}}]}
