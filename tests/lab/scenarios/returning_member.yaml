about: >-
  In async, the standby is off for half a minute, and boots while the primary's host stalls. It is within max_lag, but lacks orders from
  long before the stall. It is not promoted, `status` prints the command that would do that, and the primary returns with every order.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {durability: async, vip: 192.0.2.100/24}
workload: {every: 200ms}
steps:
  - {wait: 1s, fault: host_down, host: h2}
  - {wait: 2s, host: h1, shell: "sql 'CREATE TABLE orders AS SELECT generate_series(1, 1000) AS n'"}
  - {wait: 20s, fault: freeze_host, host: h1}
  - {wait: 0s, fault: host_up, host: h2}
  - {wait: 0s, host: h3, shell: "eventually advises 'quorate failover main --to h2'; quorate status main"}
  - {wait: 0s, fault: heal}
  - {after: whole, host: [h1, h2], shell: "eventually prints 1000 sql 'SELECT count(*) FROM orders'"}
until: whole
expect: {acknowledged_lost_max: 0, leader_changes: 0, all_streaming: true}
