about: A writable service is fenced before the node reacquires its lease.
given: {node: pg1, held_lease: none, service: {state: primary}}
expect: {situation: stray_primary, rules: [fence-without-lease], commands: [FenceService]}
