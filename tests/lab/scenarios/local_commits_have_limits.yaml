about: >-
  The server has synchronous_commit = local, and the standby's link is slow. It stays in the sync set, but is far beyond max_lag when the
  primary's host dies. It is not promoted, `status` states the size of the loss, and the primary returns with every row.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
settings: {synchronous_commit: local}
steps:
  - at: 0s
    host: h2
    shell: |
      nft 'add table inet slow; add chain inet slow in { type filter hook input priority -50; }'
      nft add rule inet slow in tcp sport 5432 limit rate over 200 kbytes/second drop
  - wait: 0s
    host: h1
    shell: |
      sql 'CREATE TABLE orders AS SELECT n, md5(n::text) FROM generate_series(1, 150000) AS n'
      sleep 3
      synchronous h2
  - {wait: 0s, fault: host_down, host: h1}
  - wait: 0s
    host: h2
    shell: |
      nft delete table inet slow
      eventually advises 'quorate failover main --to h2'
      prints True status "verdict['step']['loss']['lost_bytes'] > 5 << 20"
      prints t sql 'SELECT pg_is_in_recovery()'
  - {wait: 0s, fault: host_up, host: h1}
  - {after: whole, host: h2, shell: "eventually prints 150000 sql 'SELECT count(*) FROM orders'"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
