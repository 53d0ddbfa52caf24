about: >-
  The leader's service was restarted, and is still in recovery after restart_timeout. It is fenced, so that it does not block an eligible
  member.
given: {node: pg1, service: {state: starting}}
expect: {situation: promoting, rules: [], commands: []}
then:
  - at: 9.9s
    given: {held_lease: {sent: 0s ago}, lease: {moved: 0s ago}}
    expect: {situation: promoting, rules: [], commands: [], wakes_within: 0.1s}
  - at: 10s
    expect: {situation: promoting, rules: [fence-failed-promotion], commands: [{FenceService: {cause: the service did not accept writes for 10 s}}]}
