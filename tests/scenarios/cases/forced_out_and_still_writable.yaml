about: The lease was taken from this node by force while its service accepts writes. It is fenced at once, regardless of its deadline.
given:
  node: pg1
  lease: {holder: pg2, epoch: 8, debts: [[7, pg1, 5.6, boot-pg1, n40]]}
  service: {state: primary}
  fences: {armed: {epoch: 7, deadline: in 4s}}
expect: {situation: stray_primary, rules: [fence-without-lease], commands: [FenceService]}
