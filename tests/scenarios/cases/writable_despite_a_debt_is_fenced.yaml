about: The service accepts writes although the lease record still has a pending fencing wait. It was never allowed to, so it is fenced.
given:
  node: pg1
  lease: {debts: [[6, pg3, 5.6, boot-pg3, n39]]}
  held_lease: {began: 0.2s ago}
expect: {situation: leading, rules: [fence-not-allowed], commands: [FenceService]}
