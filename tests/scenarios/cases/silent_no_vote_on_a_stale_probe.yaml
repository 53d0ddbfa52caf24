about: A probe that is older than three renewal periods does not justify a vote.
given: {lease: {moved: 4s ago}, observation: {writable: false, asked: 3.5s ago}}
expect: {situation: silent, rules: [], commands: []}
