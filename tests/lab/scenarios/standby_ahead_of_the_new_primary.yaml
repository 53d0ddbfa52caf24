about: The other standby has more WAL than the synchronous one. The new leader fetches it, so that standby follows without a rewind.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - at: 1s
    host: h1
    shell: |
      sql "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'async'" | cut -d / -f 2 > $LAB/ahead
      kill -STOP "$(sql "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'")"
      sql "SET synchronous_commit = local; CREATE TABLE last_wal AS SELECT generate_series(1, 50000) AS n"
  - {wait: 100ms, fault: kill_service, host: h1}
  - after: whole
    host: leader
    shell: |
      prints 50000 sql "SELECT count(*) FROM last_wal"
      was_not_rewound $(< $LAB/ahead)
until: whole
expect: {outage_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
