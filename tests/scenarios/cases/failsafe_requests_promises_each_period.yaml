about: >-
  Failsafe acknowledgements extend the lease. The next round is due one renewal period after the last was sent. Renewals in Consul are still
  attempted.
given:
  node: pg1
  group: {failsafe: true}
  last_read_at: 30s ago
  lease: {moved: 30s ago}
  members: {pg2: {heard: 30s ago}, pg3: {heard: 30s ago}}
  held_lease: {sent: 31s ago, promised: 0.9s ago, asked: 0.9s ago, promises: {pg1: 0.9s ago, pg3: 0.9s ago}, attempts: [{sent: 1.2s ago}]}
expect: {situation: failsafe, rules: [renew], commands: [RenewLease], wakes_within: 0.1s}
then:
  - at: 0.1s
    given: {in_flight: [RenewLease]}
    expect: {situation: failsafe, rules: [lease-busy, extend-in-failsafe], commands: [AskPromises], wakes_within: 1s}
