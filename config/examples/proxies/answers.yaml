# For `quorate init --answers`, or to copy into quorate.yaml: each member runs the proxies of this folder, and clients reach the leader's by
# the VIP. Keep the one that you use. HAProxy needs no entry: it asks the agents.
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
          user: pgbouncer                  # over the socket it lets its own system user in under this name, without a password
          databases: [postgres]
          include: /etc/quorate/proxies/databases.ini
