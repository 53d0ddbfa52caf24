about: >-
  The lease was taken from this node by force. Whatever state its service is in, the node fences it, writes a fencing confirmation, and then
  starts it as a standby.
given:
  node: pg1
  lease: {holder: pg2, epoch: 8, debts: [[7, pg1, 5.6, boot-pg1, n40]]}
  service: {state: standby}
expect: {situation: following, rules: [fence-forced-out], commands: [FenceService]}
then:
  - at: 0.1s
    given: {service: {state: down, since: 0.05s ago, upstream: none, receiving: false}, outcomes: {FenceService: {ended: 0.05s ago}}}
    expect:
      situation: rejoining
      rules: [confirm-fencing]
      commands: [{WriteReceipt: {debts: [[7, pg1, 5.6, boot-pg1, n40]], expected_index: 0}}]
  - at: 0.2s
    given: {in_flight: [WriteReceipt]}
    expect: {situation: rejoining, rules: [confirmation-busy], commands: []}
  - at: 0.3s
    given: {in_flight: [], receipts: {pg1: {epoch: 7, nonces: [n40]}}}
    expect: {situation: rejoining, rules: [start], commands: [StartService]}
