about: >-
  A paused primary is partitioned from the other members, keeps accepting writes, and then has its data replaced by an older copy (async).
  No member has those writes, so the failover after the resume loses more than max_lag. The history does not claim to know how much.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async}
steps:
  - at: 0s
    host: h1
    shell: |
      cd /
      install -d -o $(stat -c %u $DATA) $LAB/old
      $AS_POSTGRES pg_basebackup -D $LAB/old/data -c fast
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100000) AS n"
      quorate pause main --reason storage --yes
  - {after: whole, wait: 2s, fault: partition, a: [h1], b: [h2, h3]}
  - {wait: 8s, host: h1, shell: "sql 'INSERT INTO orders SELECT generate_series(100001, 200000)'"}
  - {wait: 0s, fault: host_down, host: h1}
  - {wait: 0s, host: h3, shell: "rm -r $LAB/h1/pg/data; mv $LAB/old/data $LAB/h1/pg/data"}
  - {wait: 0s, fault: heal}
  - {wait: 0s, host: h2, shell: "eventually quorate resume main"}
  - after: whole
    host: leader
    shell: |
      prints 100000 sql "SELECT count(*) FROM orders"
      eventually recorded fenced "entry['lost_bytes'] is None"
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
downtime_differs:
  longer: The only node that saw the client commit during the partition loses power before it can report that.
