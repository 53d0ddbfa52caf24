# yaml-language-server: $schema=../schema.json
# Example checks for a Postgres primary and its standby. In psql: CREATE ROLE quorate LOGIN IN ROLE pg_monitor; \password quorate
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  pg1: &server                         # availability, connections, replication, archiving, slots and transaction IDs
    type: postgres
    level: deep
    dsn: host=192.0.2.11 user=quorate dbname=postgres
    password_file: /etc/quorate/monitor.password
    min_standbys: 1                    # applies to whichever server is the primary
    slow_after: 5m                     # longer than the longest normal query
  pg2:
    <<: *server
    dsn: host=192.0.2.12 user=quorate dbname=postgres
  pg-address:                          # the address that clients use leads to a primary
    type: postgres
    level: readiness
    dsn: host=192.0.2.10 user=quorate dbname=postgres
    password_file: /etc/quorate/monitor.password
    role: primary
