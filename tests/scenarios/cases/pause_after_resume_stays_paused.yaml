about: >-
  Of several pause and resume requests, the newest wins. If a pause follows a resume that has not yet taken effect, the resume is refused.
given:
  node: pg1
  lease: {paused: true}
  fences: {paused: false}
  intents: [{kind: pause, index: 820}, {kind: resume, index: 810, identity: z}]
expect: {situation: paused, rules: [finish-intent], commands: [{FinishIntent: {identity: z, outcome: refused}}]}
