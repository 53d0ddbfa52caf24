about: >-
  A node that replaces the leader inherits its pending fencing waits, and adds one for that leader. With four pending waits, no takeover is
  forced.
memory: {voted_out_since: 60s ago, lease_free_since: 30s ago}
given:
  lease: {debts: [[4, pg3, 5.6, boot-pg3, n4], [5, pg1, 5.6, boot-pg1, n5], [6, pg3, 5.6, boot-pg3, n6]]}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
expect:
  situation: called_unusable
  rules: [acquire-lease, withdraw-vote]
  commands:
    - TakeLease:
        record.debts:
          - [4, pg3, 5.6, boot-pg3, n4]
          - [5, pg1, 5.6, boot-pg1, n5]
          - [6, pg3, 5.6, boot-pg3, n6]
          - [7, pg1, 5.611111111111111, boot-pg1, n40]
    - CastVote
then:
  - at: 0.1s
    given: {lease: {debts: [[3, pg1, 5.6, boot-pg1, n3], [4, pg3, 5.6, boot-pg3, n4], [5, pg1, 5.6, boot-pg1, n5], [6, pg3, 5.6, boot-pg3, n6]]}}
    expect: {situation: called_unusable, never: [TakeLease]}
