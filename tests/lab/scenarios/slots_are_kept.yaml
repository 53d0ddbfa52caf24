about: >-
  A server outside the group has a replication slot on the leader. Every member maintains that slot, so it exists after a failover, and no
  disk fills up (sync).
start: {leader: h1}
group: {durability: sync, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, postgres: {keep_slots: [dr_site]}}
steps:
  - at: 1s
    host: [h1, h2, h3]
    shell: "until test -n \"$(psql -XAtc \"SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = 'dr_site'\")\"; do sleep 0.5; done"
  - {after: whole, fault: kill_service, host: leader}
  - {after: takeover, host: leader, shell: "test $(psql -XAtc \"SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'dr_site'\") = 1"}
until: whole
expect: {outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
