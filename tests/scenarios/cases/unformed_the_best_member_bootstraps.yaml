about: Every member has confirmed. The one with the most data writes the first lease, in a transaction that checks each confirmation.
given:
  lease: none
  service: {state: standby, position: [3, 6000]}
  confirmations: {pg1: {}, pg2: {position: [3, 6000]}, pg3: {position: none}}
expect:
  situation: unformed
  rules: [bootstrap]
  commands: [{FormGroup: {record.epoch: 1, record.holder: pg2, confirmations: [[pg1, 600], [pg2, 601], [pg3, 602]]}}]
