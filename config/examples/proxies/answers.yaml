# Use with `quorate init --answers`, or copy into quorate.yaml. Each member runs the proxies in this directory, and clients reach the
# leader's through the VIP. Keep only the proxy that you use. HAProxy needs no entry, because it queries the agents.
groups:
  pg-main:
    follows_leader:
      - vip: {address: 192.0.2.100/24}
      - nginx:
          upstream: pg-main
          block: stream
          path: /etc/quorate/proxies/upstream.conf
          listen: ["127.0.0.1:8098", "127.0.0.1:8099"]
          reload: [/usr/sbin/nginx, -c, /etc/quorate/proxies/nginx.conf, -s, reload]
      - pgbouncer:
          consoles: [/run/postgresql/.s.PGSQL.6432]
          user: pgbouncer                  # PgBouncer admits its own system user under this name over the socket, without a password
          databases: [postgres]
          include: /etc/quorate/proxies/databases.ini
