about: Like the old primary, a standby that has WAL beyond the end of its timeline must be rewound.
given: {service: {upstream: none, position: [2, 3001]}}
expect: {situation: rejoining, rules: [rejoin], commands: [{RejoinService: {leader: pg1, mode: rewind}}]}
then:
  - at: 0.1s
    given: {service: {position: [2, 3000]}}
    expect: {situation: rejoining, rules: [follow], commands: [FollowLeader]}
