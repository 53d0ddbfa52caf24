about: >-
  With `durability: async`, the primary writes many times max_lag a second, and the standbys keep up. A switchover is not refused for lag,
  and a crash is a failover and not a restart.
busy: {}
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin}
steps:
  - &write {after: whole, host: leader, shell: write_wal 10}
  - {wait: 4s, phase: switchover, host: leader, shell: quorate switchover main --yes}
  - *write
  - {wait: 4s, phase: crash, fault: kill_service, host: leader}
  - {after: takeover, fault: heal}
  - *write
  - {wait: 4s, phase: crash 2, fault: kill_service, host: leader}
  - {after: takeover, fault: heal}
until: whole
expect: {phases: {switchover: {outage_s_max: 3}, crash: {outage_s_max: 3}}, leader_changes: 3, writable_overlap_s_max: 0}
