about: A restore was finished elsewhere and put in the paused leader's place. A failover would rewind it, so the resume is refused.
given:
  node: pg1
  lease: {paused: true, acknowledged: [pg1, 3, 5000]}
  fences: {paused: false}
  service: {state: down, sealed: false, position: [5, 4100], history: [[1, 1000], [2, 3000], [3, 4000]]}
  intents: [{kind: resume}]
expect: {commands: [{FinishIntent: {outcome: refused}}]}
