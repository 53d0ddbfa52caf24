about: A switchover waits during failsafe mode. Otherwise the service would be stopped although the lease cannot be released.
given:
  node: pg1
  group: {failsafe: true}
  held_lease: {sent: 2.4s ago, promised: 0.3s ago, asked: 0.3s ago, attempts: [{sent: 0.2s ago}]}
  in_flight: [RenewLease]
  intents: [{kind: switchover, to: pg2}]
expect: {situation: stepping_down, rules: [lease-busy], never: [StopService]}
