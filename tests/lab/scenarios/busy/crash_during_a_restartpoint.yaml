about: The primary crashes while the standbys write a restartpoint that takes 40 s. The promotion does not wait for it.
busy: {}
start: {leader: h1, coordinator_leader: h3}
settings: {checkpoint_flush_after: 0}
steps:
  - {at: 1s, host: h1, shell: dirty 300; sql CHECKPOINT}
  - {wait: 1s, host: standby, shell: slow_checkpoints 8000000; in_background CHECKPOINT}
  - {wait: 2s, phase: crash, fault: kill_service, host: h1}
until: whole
expect: {phases: {crash: {outage_s_max: 3}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
