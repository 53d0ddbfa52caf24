about: >-
  The leader was promoted to its reserved timeline, and died before it could record that. A standby that followed it there is elected,
  records that promotion, and reserves its own number.
given:
  lease: {state: vacated, moved: 1s ago, promotions: [[6, pg3, 3, 2, 3000], [7, pg1, 4, 3, 0]]}
  service: {stopped_for_epoch: 7, upstream: none, position: [4, 5300], history: [[1, 1000], [2, 3000], [3, 5200]]}
expect:
  situation: vacant
  rules: [acquire-lease]
  commands: [{TakeLease: {record.promotions: [[6, pg3, 3, 2, 3000], [7, pg1, 4, 3, 5200], [8, pg2, 5, 4, 0]]}}]
