about: >-
  An operator resumes the group. The next renewal arms the watchdog, then the pause is cleared in the record, and then the request is done.
given: {node: pg1, lease: {paused: true}, held_lease: {sent: 0.3s ago}, intents: [{kind: resume}]}
expect: {situation: paused, rules: [], commands: []}
then:
  - at: 0.7s
    expect: {situation: paused, rules: [renew], commands: [{RenewLease: {record.paused: true}}]}
  - at: 0.8s
    given: {held_lease: {sent: 0.1s ago}, fences: {paused: false}}
    expect: {situation: paused, rules: [renew], commands: [{RenewLease: {record.paused: false}}]}
  - at: 0.9s
    given: {lease: {paused: false}}
    expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {outcome: done}}]}
