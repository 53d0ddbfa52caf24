about: >-
  This member was promoted manually. Its timeline was not reserved by a leader, or has the group's number but another switch point. It is
  never elected.
given:
  lease: {state: vacated, moved: 1s ago}
  service: {stopped_for_epoch: 7, upstream: none, position: [4, 5300], history: [[1, 1000], [2, 3000], [3, 5200]]}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 0.1s
    given: {service: {position: [3, 5300], history: [[1, 1000], [2, 2500]]}}
    expect: {situation: vacant, rules: [], commands: []}
