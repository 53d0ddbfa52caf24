about: >-
  The last leader restarted from its snapshot. An unreachable member had more data when it was last seen, and its Redis may still be
  running. The leader waits.
given:
  node: pg1
  group: {engine: redis}
  service: {state: standby, position: [3, 4000], since: 4s ago}
  members: {pg2: {heard: 60s ago}, pg3: {heard: 60s ago}}
expect: {situation: promoting, rules: [], commands: []}
then:
  - at: 1s
    given: {members: {pg2: {heard: 60s ago, position: [3, 4000]}, pg3: {heard: 60s ago, position: [3, 3000]}}}
    expect: {situation: promoting, rules: [promote], commands: [PromoteService]}
