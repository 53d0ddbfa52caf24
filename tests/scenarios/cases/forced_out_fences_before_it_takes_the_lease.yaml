about: >-
  The node that was forced out is the next candidate, and the new leader has died. It takes the lease only after fencing its own service.
memory: {lease_free_since: 30s ago}
given:
  node: pg1
  lease: {holder: pg2, epoch: 8, state: vacated, moved: 6s ago, debts: [[7, pg1, 5.6, boot-pg1, n40]]}
  service: {state: standby, stopped_for_epoch: 8, upstream: none}
  members: {pg2: none, pg3: none}
expect: {situation: vacant, rules: [fence-forced-out], commands: [FenceService]}
then:
  - at: 1s
    given:
      outcomes: {FenceService: {ended: 0.5s ago}}
      receipts: {pg1: {epoch: 7, nonces: [n40]}}
    expect: {situation: vacant, commands: [{TakeLease: {record.debts: [], record.epoch: 9}}]}
