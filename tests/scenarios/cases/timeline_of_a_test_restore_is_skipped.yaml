about: A test restore wrote timeline 4 to the archive. The leader reserves the next number.
given:
  node: pg1
  lease: {promotions: [[7, pg1, 3, 2, 3000]]}
  service: {state: standby, archived_timeline: 4}
expect:
  commands: [{RenewLease: {record.promotions: [[7, pg1, 3, 2, 3000], [7, pg1, 5, 3, 0]]}}]
