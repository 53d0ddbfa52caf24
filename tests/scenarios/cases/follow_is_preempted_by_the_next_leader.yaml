about: This standby is still waiting to stream from the previous leader. The new leader's commits wait for it, so it switches at once.
given: {in_flight: [{FollowLeader: {leader: pg3}}], service: {upstream: pg3, receiving: false}}
expect: {situation: rejoining, rules: [follow], commands: [{FollowLeader: {leader: pg1}}]}
then:
  - at: 0.01s
    given: {in_flight: [{FollowLeader: {leader: pg3}}, {FollowLeader: {leader: pg1}}]}
    expect: {situation: rejoining, rules: [service-busy], commands: []}
