about: Promotion keeps failing, and no other member is eligible. It is retried with increasing delays.
given:
  node: pg1
  service: {state: standby}
  members: {pg2: none, pg3: none}
  outcomes: {PromoteService: {ok: false, failures: 4, ended: 1s ago}}
expect: {situation: promoting, rules: [], commands: [], wakes_within: 0.6s}
then:
  - at: 0.6s
    given: {held_lease: {sent: 0s ago}}
    expect: {situation: promoting, rules: [promote], commands: [PromoteService]}
