about: >-
  A standby is promoted without the old primary's last writes (async), and its data is replaced by an older copy before the old primary is
  rewound. One member is out of date and the other has diverged, so the group waits for the command that status advises.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {durability: async}
steps:
  - at: 0s
    host: h1
    shell: |
      cd /
      install -d -o $(stat -c %u $DATA) $LAB/old
      $AS_POSTGRES pg_basebackup -D $LAB/old/data -c fast
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100000) AS n"
  - {after: whole, wait: 2s, host: h1, shell: "kill -STOP $(sql 'SELECT pid FROM pg_stat_replication'); sql 'INSERT INTO orders VALUES (0)'"}
  - {wait: 0s, fault: host_down, host: h1}
  - {after: takeover, host: h2, shell: "eventually prints True status \"writes['taken']\"; sleep 3"}
  - {wait: 0s, fault: host_down, host: h2}
  - {wait: 0s, host: h3, shell: "rm -r $LAB/h2/pg/data; mv $LAB/old/data $LAB/h2/pg/data"}
  - {wait: 0s, fault: host_up, host: [h1, h2]}
  - wait: 30s
    host: h1
    shell: |
      eventually advises 'quorate recover main --to h1'
      prints t sql "SELECT pg_is_in_recovery()"
      refused $ADVICE --yes
      obey "$ADVICE" --accept-data-loss
  - wait: 0s
    host: h1
    shell: |
      prints '100001|f' sql "SELECT count(*), pg_is_in_recovery() FROM orders"
      eventually rebuild_until_healthy
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
