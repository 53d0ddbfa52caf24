about: The leader also finds that the coordinator was restored. It does not renew, and fences its service at the deadline.
given: {node: pg1, highest_epoch: 9, went_back: true, held_lease: {sent: 4.5s ago}, intents: [{kind: switchover}]}
expect: {situation: went_back, rules: [lease-frozen], commands: []}
then:
  - at: 0.5s
    expect: {situation: late, rules: [lease-frozen, fence-expired], commands: [FenceService]}
