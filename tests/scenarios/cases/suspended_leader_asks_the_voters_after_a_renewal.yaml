about: A suspended leader sends failsafe requests as soon as a renewal has committed, although the period since its last round has not ended.
given:
  node: pg1
  group: {failsafe: true}
  last_read_at: 6s ago
  lease: {moved: 6s ago}
  held_lease: {sent: 5.5s ago, asked: 0.3s ago}
  fences: {suspendable: true, suspended: true, armed: {epoch: 7, deadline: 0.5s ago}}
  service: {state: hung}
  in_flight: [RenewLease]
expect: {situation: suspended, rules: [lease-busy, stay-suspended], commands: []}
then:
  - at: 0.1s
    given: {held_lease: {sent: 0.1s ago}, in_flight: []}
    expect: {situation: suspended, rules: [extend-in-failsafe, stay-suspended], commands: [AskPromises]}
