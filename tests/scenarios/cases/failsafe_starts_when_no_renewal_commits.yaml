about: >-
  The leader's renewal is in flight and half a period late. It requests failsafe acknowledgements from the voters, and keeps renewing.
given: {node: pg1, group: {failsafe: true}, held_lease: {sent: 1.4s ago, attempts: [{sent: 0.4s ago}]}, in_flight: [RenewLease], last_read_at: 0.1s ago}
expect: {situation: leading, rules: [lease-busy], commands: [], wakes_within: 0.1s}
then:
  - at: 0.1s
    given: {last_read_at: 0.2s ago}
    expect: {situation: leading, rules: [lease-busy, extend-in-failsafe], commands: [{AskPromises: {epoch: 7}}]}
  - at: 0.2s
    given: {in_flight: [RenewLease, AskPromises]}
    expect: {rules: [lease-busy, failsafe-busy], commands: []}
