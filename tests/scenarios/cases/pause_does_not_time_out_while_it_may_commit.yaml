about: A renewal that would pause the group is still in flight after a minute. The outcome is unknown, so none is reported.
given: {node: pg1, held_lease: {attempts: [{paused: true}]}, intents: [{kind: pause, seen: 61s ago}]}
expect: {situation: leading, never: [FinishIntent]}
then:
  - at: 0.1s
    given: {held_lease: {attempts: []}}
    expect: {commands: [{FinishIntent: {outcome: expired, sentence: "timed out after 60 s. The group is not paused. See: quorate status"}}]}
