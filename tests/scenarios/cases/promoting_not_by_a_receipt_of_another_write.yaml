about: >-
  An old fencing confirmation remains from before the group was bootstrapped again. It names another lease write, so it does not end the
  pending wait.
given:
  node: pg1
  lease: {debts: [[6, pg3, 5.6, boot-pg3, n39]]}
  held_lease: {began: 0.2s ago}
  service: {state: standby}
  receipts: {pg3: {epoch: 9, nonces: [n3]}}
expect: {situation: promoting, rules: [], commands: []}
