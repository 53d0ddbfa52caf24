about: >-
  A pause and then a resume are requested before the pause takes effect. The pause is refused. The resume is done once no paused record can
  commit.
given:
  node: pg1
  intents: [{kind: pause, index: 810, identity: p}, {kind: resume, index: 820}]
expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {identity: p, outcome: refused}}]}
then:
  - at: 0.1s
    given: {intents: [{kind: resume, index: 820, identity: r}]}
    expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {identity: r, outcome: done}}]}
