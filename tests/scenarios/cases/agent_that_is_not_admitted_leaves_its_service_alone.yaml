about: An agent of another installation neither starts its stopped service nor removes a VIP. Without the refusal, it would do both.
given:
  lease: none
  highest_epoch: 0
  last_read_at: never
  refusal: the group belongs to another installation
  service: {state: down}
  vips: [present]
expect: {situation: not_admitted, rules: [leave-service-alone, leave-vips-alone, run-no-hooks], commands: []}
then:
  - at: 0.1s
    given: {refusal: ""}
    expect: {situation: blind, rules: [start, remove-vips]}
