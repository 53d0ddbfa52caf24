about: The last leader restarted without data, and the other members are unreachable. They may have all the data, so it waits.
given:
  node: pg1
  group: {engine: redis}
  service: {state: standby, position: [0, 0], since: 4s ago}
  members: {pg2: {heard: 60s ago}, pg3: {heard: 60s ago}}
expect: {situation: promoting, rules: [], commands: []}
then:
  - at: 1s
    given: {members: {pg2: {heard: 0s ago, position: [0, 0]}, pg3: {heard: 0s ago, position: [0, 0]}}}
    expect: {situation: promoting, rules: [promote], commands: [PromoteService]}
