about: No renewal commits, and too few voters acknowledge. At the deadline, the leader fences its service and sends no more requests.
given:
  node: pg1
  group: {failsafe: true}
  last_read_at: 5s ago
  lease: {moved: 5s ago}
  held_lease: {sent: 4.9s ago, asked: 0.5s ago, promises: {pg1: 0.5s ago}, attempts: [{sent: 3s ago}]}
  in_flight: [RenewLease]
expect: {situation: leading, rules: [lease-busy], commands: [], wakes_within: 0.1s}
then:
  - at: 0.1s
    given: {held_lease: {asked: 1.5s ago}}
    expect: {situation: late, rules: [lease-busy, fence-expired], commands: [FenceService]}
