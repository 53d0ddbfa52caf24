about: >-
  In async, a partitioned primary accepts a row that the failover loses. It keeps the row, also across a restart. The notification says how
  to read it and how to rejoin, and that command works.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {durability: async}
steps:
  - {at: 0s, host: h1, shell: "sql 'CREATE TABLE orders (n int)'"}
  - {at: 2s, fault: partition, a: [h1], b: [h2, h3]}
  - {wait: 0s, host: h1, shell: "sql 'INSERT INTO orders VALUES (1)'"}
  - {after: takeover, fault: heal}
  - {wait: 0s, host: h2, shell: "eventually advises 'quorate reinit main h1 --rewind'; prints 0 sql 'SELECT count(*) FROM orders'"}
  - {wait: 0s, fault: host_down, host: h1}
  - {wait: 0s, fault: host_up, host: h1}
  - {wait: 0s, host: h1, shell: "eventually prints '1|t' sql 'SELECT count(*), pg_is_in_recovery() FROM orders'"}
  - wait: 0s
    host: h2
    shell: |
      eventually grep -q 'read-only at its own address.*quorate reinit main h1 --rewind' $LAB/notifications.log
      { quorate restart main h1 --yes 2>&1 || true; } | grep 'h1 has diverged'
      obey 'quorate reinit main h1 --rewind' --accept-data-loss
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
