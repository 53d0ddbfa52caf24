about: No other member is eligible, so releasing the lease would not help. The service is restarted under the same lease.
given:
  node: pg1
  service: {state: down, since: 0.1s ago}
  members: {pg2: {heard: 60s ago}, pg3: {state: down}}
  outcomes: {FenceService: {ended: 0.05s ago}}
expect: {situation: crashed, rules: [restart-in-place], commands: [StartService], possible: false}
