about: A link is down until the remote standby's WAL is removed. When the link returns, that standby is rebuilt without an operator.
hosts: {e1: {site: east}, w1: {site: west}}
links: [{between: [east, west], round_trip: 200ms}]
coordinator: {per_site: true}
start: {leader: e1}
settings: {max_slot_wal_keep_size: 8MB, max_wal_size: 16MB, min_wal_size: 2MB}
group: {lease: {ttl: 12s, renew: 2s}, sites: {first: east}}
workload: {every: 200ms}
steps:
  - {at: 3s, fault: link_cut, between: [east, west]}
  - wait: 15s
    host: e1
    shell: |
      sql "CREATE TABLE big AS SELECT n, repeat('x', 1000) FROM generate_series(1, 30000) AS n"
      sql "TRUNCATE big; INSERT INTO big VALUES (7)"
      sql CHECKPOINT; sql CHECKPOINT
  - {wait: 0s, phase: link returns, fault: heal}
  - {wait: 20s, host: w1, shell: "eventually prints 7 sql 'SELECT n FROM big'"}
  - {after: whole, host: w1, shell: "eventually grep 'after reinitialising' $LAB/w1/agent.log"}
until: whole
expect: {writable_overlap_s_max: 0, acknowledged_lost_max: 0, all_streaming: true}
