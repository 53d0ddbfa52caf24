about: >-
  The previous leader is not proven to be fenced. The pending wait counts from when the new leader saw its takeover commit. It promotes once
  the record shows that the wait has ended.
given:
  node: pg1
  lease: {debts: [[6, pg3, 5.6]]}
  held_lease: {began: 5.2s ago}
  service: {state: standby}
expect: {situation: promoting, rules: [], commands: [], wakes_within: 0.4s}
then:
  - at: 0.4s
    expect: {situation: promoting, rules: [renew], commands: [{RenewLease: {record.debts: []}}]}
  - at: 0.5s
    given: {lease: {debts: []}}
    expect: {situation: promoting, rules: [promote], commands: [PromoteService]}
