about: The quorum is reached long after the lease expired. The 300 ms wait for the other members' final positions starts only then.
given:
  lease: {moved: 20s ago}
  observation: {writable: false}
  votes: {pg2: down}
  members: {pg1: {heard: 20s ago}}
expect: {situation: expired, rules: [], commands: []}
then:
  - at: 1s
    given: {votes: {pg3: down}, observation: {asked: 0s ago}}
    expect: {situation: expired, rules: [stop-receiving], commands: [StopReceiving]}
  - at: 1.1s
    given: {service: {stopped_for_epoch: 7, upstream: none}}
    expect: {situation: expired, rules: [], commands: [], wakes_within: 0.2s}
  - at: 1.3s
    expect: {situation: expired, rules: [acquire-lease], commands: [TakeLease]}
