about: The pause is committed, but the watchdog is never disarmed. The timeout message says that the group is paused nevertheless.
given: {node: pg1, lease: {paused: true}, fences: {paused: false}, intents: [{kind: pause, seen: 61s ago}]}
expect:
  situation: paused
  rules: [finish-intent]
  commands:
    - FinishIntent:
        outcome: expired
        sentence: >-
          timed out after 60 s. The group IS paused, but the watchdog on pg1 is still armed, so do not stop that agent.
          See: quorate status
