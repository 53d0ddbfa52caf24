about: Before its deadline, the leader recreates a missing lease key in the same epoch. After it, the leader fences its service.
given: {node: pg1, lease: {key: absent}}
expect:
  situation: leading
  rules: [recreate-key]
  commands: [{FormGroup: {record.epoch: 7, record.sequence: 41, confirmations: []}}]
then:
  - at: 6s
    given: {held_lease: {sent: 6.5s ago}}
    expect: {situation: late, rules: [fence-expired], commands: [FenceService]}
