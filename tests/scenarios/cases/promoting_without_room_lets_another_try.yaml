about: A holder whose disk is full will not become writable; a standby that has room had better lead.
given: {node: pg1, service: {state: standby, unwell: the disk of /pg/data is full}}
expect: {situation: promoting, rules: [fence-failed-promotion], commands: [{FenceService: {cause: "the service is unhealthy: the disk of /pg/data is full"}}]}
