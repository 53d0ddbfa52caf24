about: The election waits for a member whose heartbeat then becomes too old. It continues at that moment.
given:
  lease: {state: vacated, moved: 0.01s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {heard: 2.9s ago}}
expect: {situation: vacant, rules: [], commands: [], wakes_within: 0.11s}
then:
  - at: 0.11s
    expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
