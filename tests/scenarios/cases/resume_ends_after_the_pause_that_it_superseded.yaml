about: A resume has taken effect while an older pause request is still open. The pause is closed first; otherwise it would apply again.
given:
  node: pg1
  intents: [{kind: resume, index: 820, identity: a}, {kind: pause, index: 810, identity: b}]
expect: {situation: leading, rules: [finish-intent], commands: [{FinishIntent: {identity: b, outcome: refused}}]}
