about: With an empty sync set, only the last leader is eligible. The group waits for it, or for an operator.
given:
  group: {durability: sync}
  lease: {state: vacated, moved: 60s ago, sync_set: []}
  service: {stopped_for_epoch: 7, upstream: none}
expect: {situation: vacant, rules: [], commands: [], possible: false}
