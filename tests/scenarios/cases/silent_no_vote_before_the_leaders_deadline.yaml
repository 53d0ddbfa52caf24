about: >-
  A voter that finds the primary down votes only when the lease has not been renewed until the leader's own deadline. A brief fault
  therefore has no effect.
given: {lease: {moved: 4s ago}, observation: {writable: false, since: 4s ago}}
expect: {situation: silent, rules: [], commands: [], wakes_within: 0.5s}
then:
  - at: 0.5s
    given: {observation: {asked: 0.1s ago}}
    expect:
      situation: silent
      rules: [vote-for-failover]
      commands: [{CastVote: {down: true, expected_index: 0, epoch: 7}}]
