about: >-
  The leader still renews, a quorum reports its primary as unusable, and it does not step down within takeover_wait. The best member takes
  the lease by force. The new record has a full pending fencing wait for the old leader, and the transaction checks the index of the lease
  and of each vote.
given:
  votes: {pg2: {index: 71}, pg3: {index: 72}}
  observation: {writable: false}
expect: {situation: called_unusable, rules: [], commands: [], wakes_within: 1s}
then:
  - at: 5.5s
    expect: {situation: called_unusable, rules: [], commands: [], wakes_within: 0.2s}
  - at: 5.7s
    expect: {situation: called_unusable, rules: [stop-receiving], commands: [StopReceiving]}
  - at: 5.8s
    given:
      service: {stopped_for_epoch: 7, upstream: none}
      members: {pg3: {stopped_for_epoch: 7, upstream: none}}
    expect:
      situation: called_unusable
      rules: [acquire-lease]
      commands:
        - TakeLease:
            record.epoch: 8
            record.forced_epochs: [7]
            record.debts: [[7, pg1, 5.611111111111111, boot-pg1, n40]]
            votes: [[pg2, 71], [pg3, 72]]
