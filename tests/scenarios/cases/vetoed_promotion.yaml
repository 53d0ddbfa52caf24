about: >-
  The lease was taken by force and the fencing wait has passed, but the old primary is still seen to accept writes. The promotion waits.
given:
  node: pg1
  lease: {debts: [[6, pg3, 5.6, boot-pg3, n39]]}
  held_lease: {began: 20s ago}
  service: {state: standby}
  members: {pg2: {sightings: [[pg3, 6, 0.1]]}}
expect: {situation: vetoed, rules: [], commands: []}
then:
  - at: 1s
    given: {members: {pg2: {sightings: []}}}
    expect: {situation: promoting, rules: [renew], commands: [{RenewLease: {record.debts: []}}]}
