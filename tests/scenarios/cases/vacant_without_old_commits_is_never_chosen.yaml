about: >-
  In async mode, a member within max_lag is not elected while it is behind the required position, because it lacks old commits. One that has
  reached it is elected, although it lacks the last seconds.
given:
  lease: {state: vacated, moved: 2s ago, wrote_to: [3, 5000], required: [3, 4900]}
  service: {stopped_for_epoch: 7, upstream: none, position: [3, 4899]}
  members: {pg3: {heard: 60s ago}}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 0.1s
    given: {service: {position: [3, 4900]}}
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
