about: >-
  The old leader has written a fencing confirmation for this pending wait, which ends it early. That is recorded before the promotion.
given:
  node: pg1
  lease: {debts: [[6, pg3, 5.6, boot-pg3, n39]]}
  held_lease: {began: 0.2s ago}
  service: {state: standby}
  receipts: {pg3: {epoch: 6, nonces: [n39]}}
expect: {situation: promoting, rules: [renew], commands: [{RenewLease: {record.debts: []}}]}
