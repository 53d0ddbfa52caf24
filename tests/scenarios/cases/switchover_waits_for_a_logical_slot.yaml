about: The standby has no usable copy of a logical slot that quorate is to keep. The primary keeps running until it has one.
given: {node: pg1, intents: [{kind: switchover, to: pg3}], service: {logical_slots: [app]}, members: {pg3: {logical_slots: []}}}
expect: {situation: leading, rules: [], commands: []}
then:
  - at: 0.1s
    given: {members: {pg3: {logical_slots: [app]}}}
    expect: {situation: stepping_down, rules: [switch-over], commands: [{StopService: {cause: switchover}}]}
