about: >-
  The service was restarted under its lease, and has used its reserved timeline number. The next number is recorded before the promotion.
given:
  node: pg1
  lease: {promotions: [[6, pg3, 2, 1, 1000], [7, pg1, 3, 2, 3000]]}
  service: {state: standby}
expect:
  situation: promoting
  rules: [renew]
  commands: [{RenewLease: {record.promotions: [[6, pg3, 2, 1, 1000], [7, pg1, 3, 2, 3000], [7, pg1, 4, 3, 0]]}}]
then:
  - at: 0.1s
    given: {lease: {promotions: [[6, pg3, 2, 1, 1000], [7, pg1, 3, 2, 3000], [7, pg1, 4, 3, 0]]}}
    expect:
      situation: promoting
      rules: [promote]
      commands: [{PromoteService: {known_promotions: [[6, pg3, 2, 1, 1000], [7, pg1, 3, 2, 3000]]}}]
