about: Only one operator request is finished at a time.
given: {node: pg1, intents: [{kind: resume}], in_flight: [FinishIntent]}
expect: {situation: leading, rules: [intent-busy], commands: []}
