about: One backend is killed, as by the OOM killer, and crash recovery would take 20 s. The synchronous standby takes over at once.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, host: h1, shell: dirty 100}
  - {wait: 1s, host: h1, shell: slow_recovery 6000000}
  - {wait: 100ms, phase: backend_killed, host: h1, shell: kill_one_backend}
  - {after: takeover, fault: heal}
until: whole
expect: {phases: {backend_killed: {outage_s_max: 3}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
may_page: A script kills a backend.
