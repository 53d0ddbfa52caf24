about: A witness has no service. It starts nothing, follows no leader and takes no lease.
given:
  node: edge1
  group: {witnesses: [edge1]}
  lease: {state: vacated, moved: 60s ago}
expect: {situation: vacant, rules: [], commands: []}
then:
  - at: 0.1s
    given: {lease: {state: held, moved: 0.1s ago}}
    expect: {situation: witnessing, rules: [], commands: []}
