about: The last leader may reacquire the lease that it released, if it is the first to be ready.
given:
  node: pg1
  group: {durability: sync}
  lease: {state: vacated, moved: 3s ago, sync_set: []}
  service: {state: standby, stopped_for_epoch: 7, upstream: none}
expect:
  situation: vacant
  rules: [acquire-lease]
  commands: [{TakeLease: {record.epoch: 8, record.holder: pg1}}]
