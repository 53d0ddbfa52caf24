about: The lease is this node's own, it has no valid deadline, and its service is not writable. It takes the next epoch without votes.
given:
  node: pg1
  held_lease: none
  service: {state: standby, upstream: none}
  lease: {moved: 2s ago, debts: [[6, pg3, 5.6]]}
expect:
  situation: rejoining
  rules: [reacquire-lease]
  commands: [{TakeLease: {record.epoch: 8, record.debts: [[6, pg3, 5.6, "", ""]], votes: []}}]
