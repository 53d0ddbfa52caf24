about: The first process is gone but others are left that may still commit. Kill them before anything else.
given: {node: pg1, service: {state: crashed, since: 0s ago}}
expect: {situation: crashed, rules: [fence-remains], commands: [{FenceService: {cause: the main process has exited}}]}
