# A switchover in which no transaction fails. PgBouncer runs at an address that does not move, such as each application host, so that its
# clients stay connected. Copy this directory to /etc/pgbouncer there, and start it with `pgbouncer -d /etc/pgbouncer/no-leader.ini`.
# Use this file with `quorate init --answers`, or copy it into quorate.yaml.
groups:
  pg-main:
    follows_leader:
      - pgbouncer:
          consoles: ["192.0.2.13:6432"]    # every PgBouncer, at an address that all members reach
          password_file: /etc/quorate/pgbouncer.password
          databases: [postgres]
          prepared: /etc/pgbouncer/leader-{node}.ini
