about: >-
  The leader's service was down for a long time, and it has been elected again. Earlier probes do not count in the new epoch. Otherwise two
  voters that could not reach Consul would vote against a primary that was promoted a moment ago.
given: {observation: {writable: false, epoch: 6, since: 60s ago}}
expect: {situation: following, rules: [], commands: []}
then:
  - at: 0.2s
    given: {observation: {epoch: 7, since: 0s ago, asked: 0s ago}}
    expect: {situation: following, rules: [], commands: []}
  - at: 10.3s
    given: {observation: {epoch: 7, since: 10.1s ago, asked: 0s ago}}
    expect: {situation: following, rules: [vote-for-failover], commands: [CastVote]}
