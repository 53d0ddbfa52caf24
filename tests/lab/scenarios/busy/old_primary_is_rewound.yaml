about: >-
  The primary crashes with WAL that only the asynchronous standby has, and with some that neither has. That standby is soon the synchronous
  one of the new primary. The old primary is rewound with the manual's role.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, host: h1, shell: dirty 200}
  - wait: 1s
    host: h1
    shell: |
      sql "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'async'" | cut -d / -f 2 > $LAB/ahead
      kill -STOP "$(sql "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'")"
      sql "SET synchronous_commit = local; CREATE TABLE on_one_standby AS SELECT generate_series(1, 10000)"
      kill -STOP $(sql "SELECT pid FROM pg_stat_replication")
      sql "SET synchronous_commit = local; CREATE TABLE on_no_standby AS SELECT generate_series(1, 10000)"
  - {wait: 100ms, phase: crash, fault: kill_service, host: h1}
  - after: takeover
    host: leader
    shell: eventually prints t sql "SELECT count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming'"
  - {after: whole, host: h1, shell: "eventually grep 'after a rewind' $LAB/h1/agent.log; was_not_rewound $(< $LAB/ahead)"}
until: whole
expect: {phases: {crash: {recovery_s_max: 20}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
