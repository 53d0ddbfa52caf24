about: A renewal falls due while the server is on its new timeline but still in recovery. A second reservation would leave a gap.
given:
  node: pg1
  held_lease: {sent: 1.1s ago}
  service: {state: standby, position: [4, 5000], history: [[1, 1000], [2, 3000], [3, 5000]]}
  in_flight: [PromoteService]
expect:
  commands: [{RenewLease: {record.promotions: [[7, pg1, 3, 2, 3000], [7, pg1, 4, 3, 0]]}}]
