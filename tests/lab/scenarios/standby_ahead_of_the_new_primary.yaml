about: The other standby has more WAL than the synchronous one. It is rewound, and the first commits wait for up to sync_timeout.
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - at: 1s
    host: h1
    shell: kill -STOP "$(sql "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'")"
  - {wait: 100ms, fault: kill_service, host: h1}
until: 12s
expect: {outage_s_max: 5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
