about: One member has not confirmed yet, so the group is not bootstrapped.
given: {lease: none, service: {state: standby}, confirmations: {pg1: {}, pg2: {}}}
expect: {situation: unformed, rules: [], commands: []}
