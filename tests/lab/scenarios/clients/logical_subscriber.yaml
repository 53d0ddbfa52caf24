about: >-
  A logical subscriber follows five failovers and a switchover under load, and then has exactly the primary's rows. Before the first, the
  primary writes rows that no standby receives. It needs Postgres 17 or later.
hosts: {h1: {}, h2: {}, h3: {}, h4: {witness: true}}
start: {leader: h1, coordinator_leader: h4}
settings: {wal_level: logical}
group: {vip: 192.0.2.100/24, postgres: {logical_slots: failover}}
steps:
  - {at: 1s, host: h1, shell: "sql 'CREATE TABLE orders (id int); CREATE PUBLICATION app FOR TABLE orders, lab_ledger; ALTER ROLE plain SUPERUSER'"}
  - wait: 0s
    host: h4
    shell: |
      install -d -m 777 $LAB/subscriber; cd $LAB/subscriber
      $AS_POSTGRES initdb -N -U postgres -A trust data > /dev/null
      $AS_POSTGRES pg_ctl -s -D data -l log -o "-k $PWD -c listen_addresses= -c fsync=off -c dynamic_shared_memory_type=sysv" start
      subscriber 'CREATE TABLE orders (id int); CREATE TABLE lab_ledger (id bigint, at timestamptz)'
      subscriber "CREATE SUBSCRIPTION app CONNECTION 'host=192.0.2.100 user=plain dbname=postgres' PUBLICATION app WITH (failover)"
  - &ready {after: whole, host: leader, shell: eventually slot_is_safe app}
  - {wait: 0s, host: h1, shell: "sql \"SELECT pid FROM pg_stat_replication WHERE application_name LIKE 'quorate/%'\" | xargs kill -STOP"}
  - {wait: 0s, host: h1, shell: "timeout -s KILL 1 psql -c 'INSERT INTO orders SELECT -generate_series(1, 20000)' || true"}
  - &die {wait: 0s, fault: host_down, host: leader}
  - &write {after: takeover, host: leader, shell: "for n in {1..20}; do sql \"INSERT INTO orders VALUES ($n)\"; done"}
  - &heal {wait: 0s, fault: heal}
  - *ready
  - &crash {wait: 0s, fault: kill_service, host: leader}
  - *write
  - *ready
  - *die
  - *write
  - *heal
  - *ready
  - *crash
  - *write
  - *ready
  - *crash
  - *write
  - {after: whole, host: leader, shell: quorate switchover main --yes}
  - after: whole
    host: leader
    shell: |
      last=$(sql 'SELECT max(id) FROM lab_ledger')
      rows="SELECT count(*), sum(id) FROM orders UNION ALL SELECT count(*), sum(id) FROM lab_ledger WHERE id <= $last"
      eventually prints t subscriber "SELECT max(id) > $last FROM lab_ledger" || { tail $LAB/subscriber/log; false; }
      echo "primary: $(sql "$rows" | xargs); subscriber: $(subscriber "$rows" | xargs)"
      prints "$(sql "$rows")" subscriber "$rows"
until: 2s
expect: {leader_changes: 6, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
