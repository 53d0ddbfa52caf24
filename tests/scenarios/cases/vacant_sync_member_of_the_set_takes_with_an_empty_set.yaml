about: The new leader records an empty sync set, because its synchronous standby may lack writes that earlier epochs acknowledged.
given:
  group: {durability: sync}
  lease: {state: vacated, moved: 0.05s ago}
  service: {stopped_for_epoch: 7, upstream: none}
expect:
  situation: vacant
  rules: [acquire-lease]
  commands: [{TakeLease: {record.sync_set: []}}]
