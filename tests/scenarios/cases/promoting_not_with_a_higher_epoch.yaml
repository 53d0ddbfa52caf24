about: This node has stored a higher epoch on disk than that of its lease. Its service is not promoted.
given: {node: pg1, lease: {key: absent}, highest_epoch: 8, service: {state: standby}}
expect: {situation: promoting, rules: [recreate-key], never: [PromoteService]}
