about: The leader has died with an empty sync set. The member that a forced failover names takes the expired lease, with the usual votes.
given:
  group: {durability: sync}
  lease: {moved: 6s ago, sync_set: [], acknowledged: [pg1, 3, 9000]}
  observation: {writable: false}
  votes: {pg2: down, pg3: down}
  service: {upstream: none, stopped_for_epoch: 7}
  members: {pg1: {heard: 6s ago}, pg3: {upstream: none, stopped_for_epoch: 7}}
expect: {situation: expired, rules: [], commands: []}
then:
  - at: 1s
    given: {orders: [{kind: failover, loses: true, position: [3, 5000]}]}
    expect: {rules: [force-failover], commands: [{TakeLease: {record.epoch: 8, order: o, votes: [[pg2, 700], [pg3, 701]]}}]}
  - at: 1.5s
    given: {votes: {pg3: up}}
    expect: {rules: [], commands: []}
  - at: 11s
    given: {orders: [{kind: failover, seen: 10.1s ago}]}
    expect: {rules: [finish-order], commands: [{FinishOrder: {outcome: expired}}]}
