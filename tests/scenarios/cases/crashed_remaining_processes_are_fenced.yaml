about: The main process has exited, but others remain that could still commit. They are killed before anything else.
given: {node: pg1, service: {state: crashed, since: 0s ago}}
expect: {situation: crashed, rules: [fence-remaining-processes], commands: [{FenceService: {cause: the main process has exited}}]}
