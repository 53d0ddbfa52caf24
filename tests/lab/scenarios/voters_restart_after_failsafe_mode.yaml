about: >-
  In async and in failsafe mode, the primary writes more than max_lag that its standby does not receive. Its host dies, and the agents of
  both voters restart before the coordinator returns. No node then knows of those writes, and the standby is promoted without them.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {durability: async}
steps:
  - {at: 1s, fault: coordinator_down}
  - wait: 4s
    host: h1
    shell: |
      kill -STOP $(sql "SELECT pid FROM pg_stat_replication")
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100000) AS n"
  - {wait: 7s, fault: host_down, host: h1}
  - {wait: 0s, fault: kill_agent, host: [h2, h3]}
  - {wait: 2s, fault: coordinator_up, host: [h2, h3]}
  - {after: takeover, host: h2, shell: "prints t sql \"SELECT to_regclass('orders') IS NULL\""}
  - {wait: 0s, fault: heal}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
