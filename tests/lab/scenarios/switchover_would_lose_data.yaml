about: >-
  The primary has just got a logical slot, and then rows in an unlogged table of an application's database. Each refuses a switchover and a
  rolling restart. The refusal says how to accept the loss, and the switchover then goes ahead.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
settings: {wal_level: logical}
workload: {every: 200ms}
steps:
  - at: 0s
    host: h1
    shell: |
      refuses() { quorate "$${@:2}" --yes > $LAB/said 2>&1 < /dev/null && return 1; tr '\n' ' ' < $LAB/said | grep "add {name: $1} to"; }
      sql "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')"
      refuses logical_slots switchover main
      sql "SELECT pg_drop_replication_slot('cdc')"
      sql "CREATE DATABASE shop"
      PGDATABASE=shop sql "CREATE UNLOGGED TABLE empty (n int); CREATE UNLOGGED TABLE sessions AS SELECT 1 AS n"
      refuses logged_tables switchover main | grep '(shop.public.sessions)'
      refuses logged_tables restart main --all
      PGDATABASE=shop prints 1 sql "TABLE sessions"
  - {wait: 0s, fault: config_change, host: [h1, h2, h3], set: {preconditions: {accept: [{name: logged_tables}]}}}
  - {wait: 2s, host: h1, shell: "quorate switchover main --yes"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
