about: >-
  The primary's disk hangs. It is killed instead of stopped, even if a stop has begun, and the lease is released although its processes
  cannot exit yet. Without a candidate it keeps running, and it is not started while those processes remain.
given:
  node: pg1
  service: {unwell: "WAL writes are stalled", is_waiting_for_disk: true}
  in_flight: [StopService]
expect: {rules: [fence-stalled], commands: [{FenceService: {releases_lease: true}}]}
then:
  - at: 0.1s
    given: {in_flight: [], members: {pg2: {problem: "its disk is full"}, pg3: {problem: "its disk is full"}}}
    expect: {situation: leading, commands: []}
  - at: 0.2s
    given:
      service: {state: down, since: 0.15s ago, unwell: ""}
      members: {pg2: none, pg3: none}
      outcomes: {FenceService: {ended: 0.1s ago}}
    expect: {commands: []}
