about: A vote needs a recent probe. It is withdrawn when the last probe is older than three renewal periods.
given: {lease: {moved: 4s ago}, observation: {writable: false, asked: 2.6s ago}, votes: {pg2: down}}
expect: {situation: silent, rules: [], commands: [], wakes_within: 0.41s}
then:
  - at: 0.41s
    expect: {situation: silent, rules: [withdraw-vote], commands: [{CastVote: {down: false}}]}
