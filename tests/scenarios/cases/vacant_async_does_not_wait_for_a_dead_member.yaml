about: The election does not wait for a member without a recent heartbeat.
given:
  lease: {state: vacated, moved: 0.01s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {heard: 5s ago}}
expect: {situation: vacant, rules: [acquire-lease], commands: [TakeLease]}
