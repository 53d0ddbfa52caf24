about: The release may still commit. The service is not restarted until a later renewal has committed.
given:
  node: pg1
  service: {state: down, since: 1s ago}
  members: {pg2: none, pg3: none}
  held_lease: {sent: 1.5s ago, attempts: [{sent: 0.5s ago, state: vacated}]}
  outcomes: {FenceService: {ended: 0.9s ago}, VacateLease: {ok: false, ended: 0s ago}}
expect: {situation: crashed, rules: [], commands: [], wakes_within: 0.5s}
then:
  - at: 0.5s
    expect: {situation: crashed, rules: [renew], commands: [{RenewLease: {record.sequence: 42, record.state: held}}]}
  - at: 0.6s
    given: {held_lease: {sent: 0.1s ago, attempts: []}, lease: {moved: 0.1s ago}}
    expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
