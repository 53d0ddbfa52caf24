about: A fencing confirmation for an older epoch does not end the pending wait.
given:
  node: pg1
  lease: {debts: [[6, pg3, 5.6, boot-pg3, n39]]}
  held_lease: {began: 0.2s ago}
  service: {state: standby}
  receipts: {pg3: {epoch: 5, nonces: [n39]}}
expect: {situation: promoting, rules: [], commands: []}
