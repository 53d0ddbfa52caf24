about: A clone with the old leader's name wrote a fencing confirmation. It is about another machine, so it does not end the pending wait.
given:
  node: pg1
  lease: {debts: [[6, pg3, 5.6, boot-pg3, n39]]}
  held_lease: {began: 0.2s ago}
  service: {state: standby}
  receipts: {pg3: {epoch: 6, nonces: [n39], incarnation: other-boot}}
expect: {situation: promoting, rules: [], commands: []}
