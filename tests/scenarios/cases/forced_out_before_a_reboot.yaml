about: >-
  The lease was taken by force from this node before it rebooted. The reboot ended its service, so there is no fence and no fencing
  confirmation.
given:
  node: pg1
  lease: {holder: pg2, epoch: 8, debts: [[7, pg1, 5.6, old-pg1, n40]]}
  service: {state: down, upstream: none, receiving: false}
expect: {situation: rejoining, rules: [start], commands: [StartService]}
