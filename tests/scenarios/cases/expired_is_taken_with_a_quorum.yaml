about: The leader stopped renewing. After takeover_wait, with down votes from two of three voters, the best candidate takes the lease.
given:
  lease: {moved: 5.2s ago}
  observation: {writable: false}
  votes: {pg2: down, pg3: {index: 55}}
  members: {pg1: {heard: 5.2s ago}}
expect: {situation: silent, rules: [], commands: [], wakes_within: 0.42s}
then:
  - at: 0.42s
    expect: {situation: expired, rules: [stop-receiving], commands: [{StopReceiving: {epoch: 7}}]}
  - at: 0.45s
    given: {service: {stopped_for_epoch: 7, upstream: none}, members: {pg3: {stopped_for_epoch: 7, upstream: none}}}
    expect:
      situation: expired
      rules: [acquire-lease]
      commands:
        - TakeLease:
            record.epoch: 8
            votes: [[pg2, 700], [pg3, 55]]
            record.cause: "the lease of pg1 expired, and 2 voters reported it as down"
