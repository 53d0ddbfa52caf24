about: >-
  No standby is streaming, so a clean stop could not send it the last writes. The leader keeps serving for a while, unless the standbys are
  shutting down too.
given: {node: pg1, shutdown: 0s ago, members: {pg2: {receiving: false}, pg3: {receiving: false}}}
expect: {situation: stepping_down, rules: [], commands: []}
then:
  - at: 0.1s
    given: {shutdown: 10.1s ago}
    expect: {rules: [shut-down], commands: [StopService]}
  - at: 0.2s
    given: {shutdown: 0s ago, members: {pg2: {is_shutting_down: true}, pg3: {is_shutting_down: true}}}
    expect: {rules: [shut-down], commands: [StopService]}
