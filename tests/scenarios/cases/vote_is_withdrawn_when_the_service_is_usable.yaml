about: The primary accepts writes again, so the vote is withdrawn although the lease is still not being renewed.
given: {votes: {pg2: down}, lease: {moved: 4s ago}}
expect: {situation: silent, rules: [withdraw-vote], commands: [{CastVote: {down: false}}]}
