about: >-
  A release was sent and its response was lost. It may commit at any time, so the leader requests no failsafe acknowledgements, and the
  service stays down.
given:
  node: pg1
  group: {failsafe: true}
  held_lease: {sent: 3s ago, attempts: [{sent: 1s ago, state: vacated}]}
  in_flight: [RenewLease]
  service: {state: down, since: 2s ago}
  outcomes: {FenceService: {ended: 1.5s ago}}
expect: {situation: crashed, rules: [lease-busy], commands: []}
