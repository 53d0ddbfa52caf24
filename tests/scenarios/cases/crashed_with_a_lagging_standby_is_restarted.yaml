about: >-
  The only standby lags by more than max_lag. Its heartbeat is from before the crash, so the leader waits for the next one. If that shows
  the same, the standby cannot take over, and the leader restarts its service.
given:
  node: pg1
  group: {members: {pg1: {}, pg2: {}}}
  service: {state: down, since: 0.1s ago}
  members: {pg2: {position: [3, 3000]}}
  outcomes: {FenceService: {ended: 0.05s ago}}
expect: {situation: crashed, commands: []}
then:
  - at: 0.1s
    given: {members: {pg2: {position: [3, 3000], receiving: false}}}
    expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
