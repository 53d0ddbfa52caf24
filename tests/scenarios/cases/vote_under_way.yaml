about: Only one vote is in flight at a time.
given: {lease: {moved: 4s ago}, observation: {writable: false}, in_flight: [CastVote]}
expect: {situation: silent, rules: [vote-busy], commands: []}
