about: >-
  This standby is still waiting to stream from a leader that died right after its election. That wait may last 10 s, but it does not delay
  the failover. As soon as the lease can be taken, the next service command runs.
given:
  lease: {moved: 5s ago}
  in_flight: [{FollowLeader: {leader: pg1, since: 4s ago}}]
  observation: {writable: false}
  votes: {pg2: down, pg3: {index: 55}}
  members: {pg1: {heard: 5.2s ago}}
expect: {situation: silent, rules: [service-busy], commands: []}
then:
  - at: 0.7s
    expect: {situation: expired, rules: [stop-receiving], commands: [{StopReceiving: {epoch: 7}}]}
  - at: 0.71s
    given: {in_flight: [{FollowLeader: {leader: pg1, since: 4s ago}}, StopReceiving]}
    expect: {situation: expired, rules: [service-busy], commands: []}
