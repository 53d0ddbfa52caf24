about: A member whose timeline is not part of the group's history, or that belongs to another cluster, is not elected.
given:
  lease: {state: vacated, moved: 60s ago}
  service: {stopped_for_epoch: 7, upstream: none, position: [2, 3500]}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 1s
    given: {service: {position: [3, 5000], system_identifier: other}}
    expect: {situation: vacant, rules: [], commands: []}
