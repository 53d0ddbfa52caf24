about: pgbench runs through the example's PgBouncer during ten switchovers, a restart, a drill and a shutdown. No transaction fails.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group:
  follows_leader:
    - pgbouncer:
        consoles: ["192.0.2.13:6432"]
        password_file: /LAB/pgbouncer.password
        databases: [postgres]
        prepared: /LAB/pgbouncer/leader-{node}.ini
before:
  - {host: [h1, h2, h3], shell: follow_pgbouncer}
  - {host: h3, shell: start_pgbouncer}
steps:
  - {at: 1s, host: h3, shell: "eventually through_pgbouncer sql 'SELECT 1'; start_pgbench"}
  - &switchover {wait: 1s, after: whole, host: h3, shell: quorate switchover main --yes}
  - *switchover
  - *switchover
  - *switchover
  - *switchover
  - *switchover
  - *switchover
  - *switchover
  - *switchover
  - *switchover
  - {wait: 1s, after: whole, host: h3, shell: quorate restart main $(status leader) --yes}
  - {wait: 1s, after: whole, host: h3, shell: drill succeeded switchover --now}
  - {wait: 1s, after: whole, host: leader, shell: 'pkill -USR1 -f "m [a]gent agent"'}
  - {wait: 1s, after: takeover, host: h3, shell: stop_pgbench}
until: 2s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0}
