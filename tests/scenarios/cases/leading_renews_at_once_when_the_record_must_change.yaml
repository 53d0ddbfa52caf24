about: A new promotion is written to the lease record at once, not with the next regular renewal.
given:
  node: pg1
  lease: {promotions: [[6, pg3, 2, 1, 1000]]}
expect:
  situation: leading
  rules: [renew]
  commands: [{RenewLease: {record.promotions: [[6, pg3, 2, 1, 1000], [7, pg1, 3, 2, 3000]]}}]
