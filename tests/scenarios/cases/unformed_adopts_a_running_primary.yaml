about: >-
  A primary is serving clients when the first agents start. Once both other members have confirmed that they are read-only, it becomes the
  leader without a restart.
given: {lease: none, service: {state: primary, sealed: false, upstream: none}, members: {pg3: {state: down}}, confirmations: {pg1: {position: [2, 5]}}}
expect: {situation: unformed, rules: [], commands: []}
then:
  - at: 0.1s
    given: {members: {pg3: {state: standby}}, confirmations: {pg1: {position: [2, 5]}, pg3: {position: none}}}
    expect: {situation: unformed, rules: [bootstrap], commands: [FormGroup]}
