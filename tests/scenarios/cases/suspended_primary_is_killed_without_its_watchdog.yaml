about: A suspended primary is not fenced for being unresponsive. It is killed when the watchdog that could continue it is gone.
given:
  node: pg1
  last_read_at: 25s ago
  lease: {moved: 25s ago}
  held_lease: {sent: 25s ago}
  fences: {suspendable: true, suspended: true}
  service: {state: hung, since: 20s ago}
  in_flight: [RenewLease]
expect: {situation: suspended, rules: [lease-busy, stay-suspended], commands: []}
then:
  - at: 0.1s
    given: {fences: {watchdog_alive: false}}
    expect: {situation: late, rules: [lease-busy, fence-expired], commands: [FenceService]}
