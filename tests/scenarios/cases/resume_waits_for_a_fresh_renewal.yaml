about: The last renewal in a long pause is old. The lease is renewed before the pause is cleared; otherwise it would expire at once.
given:
  node: pg1
  lease: {moved: 60s ago, paused: true}
  held_lease: {sent: 60s ago}
  fences: {paused: false}
  intents: [{kind: resume}]
expect: {situation: paused, rules: [renew], commands: [{RenewLease: {record.paused: true}}]}
