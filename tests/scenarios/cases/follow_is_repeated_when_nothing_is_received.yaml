about: The standby is configured to follow the leader, but has received nothing for 2 s. The follow command is repeated.
memory: {not_streaming_since: 1.8s ago}
given: {service: {receiving: false}, outcomes: {FollowLeader: {ended: 1.8s ago}}}
expect: {situation: following, rules: [], commands: [], wakes_within: 0.2s}
then:
  - at: 0.2s
    expect: {situation: following, rules: [follow], commands: [FollowLeader]}
