about: The only standby lags by more than max_lag. It cannot take over, so the leader restarts its service.
given:
  node: pg1
  group: {members: {pg1: {}, pg2: {}}}
  service: {state: down, since: 0.1s ago}
  members: {pg2: {position: [3, 3000]}}
  outcomes: {FenceService: {ended: 0.05s ago}}
expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
