about: >-
  On a busy host, each renewal commits more than half a period late, so a round of acknowledgements extends the lease. That is not reported
  as failsafe mode, and a switchover proceeds. Failsafe mode begins when a second round is sent with nothing committed, and ends when a
  renewal gives the latest deadline.
given:
  node: pg1
  group: {failsafe: true}
  held_lease: {sent: 1.6s ago, promised: 0.1s ago, asked: 0.1s ago, attempts: [{sent: 0.6s ago}]}
  in_flight: [RenewLease]
  last_read_at: 0.1s ago
expect: {situation: leading, rules: [lease-busy]}
then:
  - at: 0s
    given: {intents: [{kind: switchover, to: pg2}]}
    expect: {situation: stepping_down, rules: [lease-busy, switch-over], commands: [StopService]}
  - at: 1s
    given: {last_read_at: 0.1s ago, intents: [], held_lease: {sent: 2.6s ago, promised: 0.1s ago, asked: 0.1s ago, attempts: [{sent: 1.6s ago}]}}
    expect: {situation: failsafe}
  - at: 1.2s
    given: {last_read_at: 0.1s ago, held_lease: {sent: 1.8s ago, promised: 0.3s ago, asked: 0.3s ago, attempts: []}}
    expect: {situation: failsafe}
  - at: 1.4s
    given: {last_read_at: 0.1s ago, in_flight: [], held_lease: {sent: 0.2s ago, promised: 0.5s ago, asked: 0.5s ago, attempts: []}}
    expect: {situation: leading}
