about: The lease is not being renewed, but the primary responds and accepts writes. No voter votes down.
given: {lease: {moved: 4s ago}}
expect: {situation: silent, rules: [], commands: []}
