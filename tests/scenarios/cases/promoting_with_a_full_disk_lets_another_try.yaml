about: A leader whose disk is full cannot accept writes. It fences its service, so that a standby with free space can try.
given: {node: pg1, service: {state: standby, unwell: the disk of /pg/data is full}}
expect: {situation: promoting, rules: [fence-failed-promotion], commands: [{FenceService: {cause: "the service is unhealthy: the disk of /pg/data is full"}}]}
