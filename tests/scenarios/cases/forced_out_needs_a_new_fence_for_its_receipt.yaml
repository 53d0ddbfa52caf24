about: >-
  A fence from before the new record was seen proves nothing, because the service may have been promoted since. Neither does a failed fence.
given:
  node: pg1
  lease: {holder: pg2, epoch: 8, debts: [[7, pg1, 5.6, boot-pg1, n40]]}
  service: {state: down, since: 5s ago}
  outcomes: {FenceService: {ended: 1s ago}}
expect: {situation: rejoining, rules: [fence-forced-out], commands: [FenceService]}
then:
  - at: 0.3s
    given: {outcomes: {FenceService: {ok: false, ended: 0.1s ago}}}
    expect: {situation: rejoining, rules: [], commands: []}
