about: >-
  The leader's host dies while the sync set is empty, so no member is eligible (sync). The operator forces a failover. The former leader
  returns read-only with the rows that only it has, and is rewound by `reinit`.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - at: 0s
    host: h1
    shell: |
      sql "CREATE TABLE orders AS SELECT generate_series(1, 10) AS n"
      refused quorate failover main --to h2 --yes --accept-data-loss
      sed -i '/^host *replication/d' $(sql "SHOW hba_file")
      sql "SELECT pg_reload_conf(), count(pg_terminate_backend(pid)) FROM pg_stat_replication"
      eventually prints '[]' status sync_set
      sql "INSERT INTO orders SELECT generate_series(11, 100)"
  - {at: 0s, fault: host_down, host: h1}
  - at: 0s
    host: h2
    shell: |
      eventually advises 'quorate failover main --to h[23]'
      refused $ADVICE
      refused $ADVICE --yes
      prints t sql "SELECT pg_is_in_recovery()"
      obey "$ADVICE" --accept-data-loss
      eventually recorded failover "entry['lost_bytes'] > 0 and 'root@h2' in entry['sentence'] and 'drill' in entry['sentence']"
  - {at: 0s, host: leader, shell: "sql 'INSERT INTO orders VALUES (0)'"}
  - {at: 0s, fault: host_up, host: h1}
  - at: 0s
    host: h1
    shell: |
      eventually advises 'quorate reinit main h1 --rewind'
      prints '100|1|t' sql "SELECT count(*), min(n), pg_is_in_recovery() FROM orders"
      refused $ADVICE --yes
      obey "$ADVICE" --accept-data-loss
      eventually recorded reinit "'root@h1' in entry['sentence'] and 'drill' in entry['sentence']"
      quorate history main --verify
  - {after: whole, host: [h1, h2, h3], shell: "eventually prints '11|0' sql 'SELECT count(*), min(n) FROM orders'"}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
