about: >-
  In async and in failsafe mode, the primary writes more than max_lag that its standbys do not receive. Its host then dies, and its data is
  replaced by an older copy. The voters know of those writes, so no member is promoted until an operator accepts their loss.
start: {leader: h1}
group: {durability: async}
steps:
  - {at: 1s, host: h1, shell: "cd /; install -d -o $(stat -c %u $DATA) $LAB/old; $AS_POSTGRES pg_basebackup -D $LAB/old/data -c fast; sleep 3"}
  - {after: whole, fault: coordinator_down}
  - wait: 8s
    host: h1
    shell: |
      kill -STOP $(sql "SELECT pid FROM pg_stat_replication")
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100000) AS n"
  - {wait: 3s, fault: host_down, host: h1}
  - {wait: 0s, host: h3, shell: "rm -r $LAB/h1/pg/data; mv $LAB/old/data $LAB/h1/pg/data"}
  - {wait: 0s, fault: heal}
  - wait: 0s
    host: h2
    shell: |
      eventually advises 'quorate failover main --to h[23]'
      sleep 15
      prints False status "writes['taken']"
  - {wait: 0s, host: h2, shell: "obey 'quorate failover main --to h[23]' --accept-data-loss"}
  - {after: whole, host: leader, shell: "prints t sql \"SELECT to_regclass('orders') IS NULL\""}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
