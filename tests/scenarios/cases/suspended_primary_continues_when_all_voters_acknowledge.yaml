about: At its deadline the primary is suspended, and the agent keeps trying. Without the coordinator, it continues only if every voter acknowledges.
given:
  node: pg1
  group: {failsafe: true}
  last_read_at: 6s ago
  lease: {moved: 6s ago}
  held_lease: {sent: 5.2s ago}
  fences: {suspendable: true, armed: {epoch: 7, deadline: 0.2s ago}}
expect: {situation: suspended, rules: [renew, extend-in-failsafe, suspend], commands: [RenewLease, AskPromises, SuspendService]}
then:
  - at: 0.1s
    given:
      held_lease: {asked: 0.1s ago, promised: 0.1s ago, promises: {pg1: 0.1s ago, pg2: 0.1s ago}}
      fences: {suspended: true}
      service: {state: hung}
      in_flight: [RenewLease]
    expect: {situation: suspended, rules: [lease-busy, stay-suspended], commands: []}
  - at: 0.2s
    given: {held_lease: {promises: {pg1: 0.2s ago, pg2: 0.2s ago, pg3: 0.2s ago}}}
    expect: {situation: suspended, rules: [lease-busy, continue], commands: [ContinueService]}
