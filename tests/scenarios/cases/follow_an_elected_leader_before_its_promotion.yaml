about: The new leader is elected but does not accept writes yet. A standby that is not ahead of it follows it; one that is ahead waits.
given:
  service: {upstream: none}
  members: {pg1: {state: standby, upstream: none}}
expect: {situation: rejoining, rules: [follow], commands: [FollowLeader]}
then:
  - at: 0.1s
    given: {service: {position: [3, 5001]}}
    expect: {situation: rejoining, rules: [], commands: []}
