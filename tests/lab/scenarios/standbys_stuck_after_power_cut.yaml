about: >-
  All hosts lose power during a transaction with many subtransactions, and the leader's host never returns (sync). Neither standby accepts
  connections without more WAL. The operator recovers one and rebuilds the other. No acknowledged row is lost.
start: {leader: h1}
steps:
  - at: 0s
    host: h1
    shell: |
      sql "CREATE TABLE orders AS SELECT generate_series(1, 10) AS n"
      sql "DO \$\$ BEGIN FOR n IN 1..100 LOOP BEGIN INSERT INTO orders VALUES (n); EXCEPTION WHEN unique_violation THEN END; END LOOP;
        PERFORM pg_sleep(600); END \$\$" &> /dev/null &
      eventually prints 1 sql "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
      sql CHECKPOINT
      sql "INSERT INTO orders VALUES (0)"
  - {at: 0s, host: [h2, h3], shell: "eventually prints 11 sql 'SELECT count(*) FROM orders'; sql CHECKPOINT"}
  - {at: 0s, fault: host_down, host: [h1, h2, h3]}
  - {at: 0s, fault: host_up, host: [h2, h3]}
  - at: 40s
    host: h2
    shell: |
      prints "['starting', 'starting']" status "[member['state'] for member in members if member['name'] != 'h1']"
      obey 'quorate recover main --to h[23] --assume-down h1' --accept-data-loss
  - {at: 40s, host: h2, shell: "obey 'quorate reinit main h[23]' --accept-data-loss"}
  - {at: 40s, host: [h2, h3], shell: "prints 11 sql 'SELECT count(*) FROM orders'"}
until: 41s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
