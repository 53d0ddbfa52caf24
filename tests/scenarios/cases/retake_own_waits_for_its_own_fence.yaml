about: >-
  The agent was frozen for 10 s, and the watchdog killed the service. The agent proves that no process is left, and then reacquires the lease,
  because the eligible members are asynchronous standbys and may have less data.
given:
  node: pg1
  held_lease: {sent: 10s ago}
  fences: {armed: none}
  lease: {moved: 10s ago}
  service: {state: down, since: 1s ago}
expect: {situation: crashed, rules: [fence-crashed], commands: [FenceService]}
then:
  - at: 0.1s
    given: {outcomes: {FenceService: {ended: 0s ago}}}
    expect: {situation: crashed, rules: [reacquire-lease], commands: [{TakeLease: {record.epoch: 8}}]}
