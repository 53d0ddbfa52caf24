about: >-
  A voter that has given a failsafe acknowledgement finds the primary down and the lease not renewed. It does not vote until the
  acknowledgement has expired.
given: {lease: {moved: 4s ago}, observation: {writable: false}, promise: {given: 5s ago}}
expect: {situation: silent, rules: [], commands: [], wakes_within: 0.62s}
then:
  - at: 0.62s
    given: {observation: {asked: 0.1s ago}}
    expect: {situation: silent, rules: [vote-for-failover], commands: [{CastVote: {down: true}}]}
