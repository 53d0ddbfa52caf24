about: Before the first lease, every member confirms that it will not become writable without one.
given: {lease: none, service: {state: standby}}
expect: {situation: unformed, rules: [confirm-bootstrap], commands: [{GiveWord: {epoch: 0}}]}
