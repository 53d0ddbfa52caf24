about: >-
  The leader's session has ended. The lease cannot be released without the lock, so the key is locked again before the service is stopped.
given: {node: pg1, lease: {locked_by: none}, held_lease: {sent: 1.1s ago}, intents: [{kind: switchover}]}
expect: {situation: stepping_down, rules: [renew], commands: [RenewLease]}
