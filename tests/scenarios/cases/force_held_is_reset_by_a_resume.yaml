about: An operator resumes a group that is not paused. One renewal clears the list of forced takeovers.
given:
  node: pg1
  lease: {forced_epochs: [4, 5, 6]}
  forced: {4: 9000s ago, 5: 8000s ago, 6: 7000s ago}
  intents: [{kind: resume}]
expect: {situation: leading, rules: [renew], commands: [{RenewLease: {record.forced_epochs: []}}]}
then:
  - at: 0.2s
    given: {lease: {forced_epochs: []}}
    expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {outcome: done}}]}
