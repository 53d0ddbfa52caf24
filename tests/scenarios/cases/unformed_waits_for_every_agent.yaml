about: >-
  The service accepts writes in a group that has never had a lease, and one member's agent is not installed yet. The primary keeps running.
given: {lease: none, service: {state: primary}, members: {pg1: {state: down}}}
expect: {situation: unformed, rules: [], commands: []}
then:
  - at: 0.1s
    given: {members: {pg3: {state: down}}}
    expect: {situation: stray_primary, rules: [stop-for-bootstrap], commands: [StopService]}
