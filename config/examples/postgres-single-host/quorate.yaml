# yaml-language-server: $schema=../../schema.json
# Two Debian Postgres 15 clusters on one host, each with an agent and a watchdog, and a third agent as a witness.
# It survives the failure of an instance, its storage or an agent, but not of the host. Several hosts need Consul.
coordination:
  local:
    path: /var/lib/quorate/_coordination/coordination.sqlite
nodes:
  pg1: {api: 127.0.0.1:8481}
  pg2: {api: 127.0.0.1:8482}
  observer1: {api: 127.0.0.1:8483}
checks:
  pg1-alive: &alive
    type: postgres
    level: liveness
    dsn: host=127.0.0.1 port=5433 user=quorate dbname=postgres
    password_file: /etc/quorate/monitor.password
    every: 1s
    fall: 1
  pg2-alive:
    <<: *alive
    dsn: host=127.0.0.1 port=5434 user=quorate dbname=postgres
  pg1-deep: &deep
    type: postgres
    level: deep
    dsn: host=127.0.0.1 port=5433 user=quorate dbname=postgres
    password_file: /etc/quorate/monitor.password
    requires: [pg1-alive]
  pg2-deep:
    <<: *deep
    dsn: host=127.0.0.1 port=5434 user=quorate dbname=postgres
    requires: [pg2-alive]
groups:
  pg-main:
    engine: postgres
    members:
      pg1:
        port: 5433
        data_dir: /var/lib/postgresql/15/pg1
        config_file: /etc/postgresql/15/pg1/postgresql.conf
      pg2:
        port: 5434
        data_dir: /var/lib/postgresql/15/pg2
        config_file: /etc/postgresql/15/pg2/postgresql.conf
    witnesses: [observer1]
    postgres:
      bin_dir: /usr/lib/postgresql/15/bin
      socket_dir: /run/postgresql
      os_user: postgres
      admin: {user: postgres}
      monitor: {user: quorate, password_file: /etc/quorate/monitor.password}
      replication: {user: replicator, password_file: /etc/quorate/replication.password}
      rewind: {user: quorate_rewind, password_file: /etc/quorate/rewind.password}
