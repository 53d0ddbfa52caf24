about: >-
  A quorum has long reported the primary as unusable, and now the leader stops renewing. There is no forced takeover; the lease must expire
  first.
memory: {voted_out_since: 60s ago, lease_free_since: 30s ago}
given:
  lease: {moved: 3s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
expect: {situation: silent, never: [TakeLease]}
then:
  - at: 2.7s
    given: {lease: {moved: 3s ago}}
    expect: {situation: silent, never: [TakeLease]}
  - at: 3s
    given: {lease: {moved: 5.7s ago}}
    expect: {situation: expired, commands: [{TakeLease: {record.debts: [], record.forced_epochs: []}}]}
