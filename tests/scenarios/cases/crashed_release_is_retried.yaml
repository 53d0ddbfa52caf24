about: A release was sent and its response was lost. The service stays down in this epoch, and the release is sent again.
given:
  node: pg1
  service: {state: down, since: 1s ago}
  held_lease: {sent: 1.5s ago, attempts: [{sent: 0.5s ago, state: vacated}]}
  outcomes: {FenceService: {ended: 0.9s ago}, VacateLease: {ok: false, ended: 0.25s ago}}
expect: {situation: crashed, rules: [release-lease], commands: [{VacateLease: {record.sequence: 42}}]}
