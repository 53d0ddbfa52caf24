about: >-
  The lease has expired and a quorum votes down, but this member has given a failsafe acknowledgement, on which the leader may still rely.
given: {lease: {moved: 9s ago}, votes: {pg2: down, pg3: down}, observation: {writable: false}, promise: {given: 2s ago}}
expect: {situation: expired, never: [TakeLease]}
then:
  - at: 4s
    given:
      promise: {given: 6s ago}
      observation: {asked: 0.1s ago}
      members: {pg3: {stopped_for_epoch: 7, receiving: false, upstream: none}}
      service: {stopped_for_epoch: 7, receiving: false, upstream: none}
    expect: {situation: expired, commands: [TakeLease]}
