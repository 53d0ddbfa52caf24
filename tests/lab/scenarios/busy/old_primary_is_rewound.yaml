about: The primary crashes with WAL that the synchronous standby lacks. It and the other standby are rewound with the manual's role.
busy: {}
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync}
steps:
  - {at: 1s, host: h1, shell: dirty 200}
  - wait: 1s
    host: h1
    shell: kill -STOP "$(sql "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'")"
  - {wait: 100ms, phase: crash, fault: kill_service, host: h1}
  - {after: whole, host: h1, shell: "grep 'after a rewind' $LAB/h1/agent.log"}
until: whole
expect: {phases: {crash: {recovery_s_max: 20}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
