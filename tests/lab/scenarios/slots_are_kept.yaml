about: >-
  A server outside the group has a replication slot on the leader. Every member maintains that slot, so it exists after a failover, and no
  disk fills up (sync). Before Postgres 15, the slot is created only after a promotion.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, postgres: {keep_slots: [dr_site]}}
steps:
  - at: 1s
    host: [h1, h2, h3]
    shell: |
      if [[ $QUORATE_NODE = h1 ]] || ! is_postgres_before 15; then
        eventually prints t sql "SELECT restart_lsn IS NOT NULL FROM pg_replication_slots WHERE slot_name = 'dr_site'"
      fi
  - {after: whole, fault: kill_service, host: leader}
  - after: takeover
    host: leader
    shell: |
      has_slot() { prints 1 sql "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'dr_site'"; }
      if is_postgres_before 15; then eventually has_slot; else has_slot; fi
until: whole
expect: {outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
