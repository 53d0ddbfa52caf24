# yaml-language-server: $schema=../../schema.json
# An active region and a standby region, each with its own Consul cluster (docs/regions.md). A failed host is replaced automatically inside
# the active region. If that region is lost, run `quorate recover --site west --assume-down east` in the other one.
# Every node needs the Consul servers of both regions.
coordination:
  consul:
    token_file: /etc/quorate/consul.token   # the same token in both clusters, or a token_file for each site
    sites:
      east: {url: [http://192.0.2.11:8500, http://192.0.2.12:8500, http://192.0.2.13:8500]}
      west: {url: [http://198.51.100.11:8500, http://198.51.100.12:8500, http://198.51.100.13:8500]}
nodes:
  e1: {site: east, address: 192.0.2.11, api: 192.0.2.11:8480}
  e2: {site: east, address: 192.0.2.12, api: 192.0.2.12:8480}
  e3: {site: east, address: 192.0.2.13, api: 192.0.2.13:8480}
  w1: {site: west, address: 198.51.100.11, api: 198.51.100.11:8480}
  w2: {site: west, address: 198.51.100.12, api: 198.51.100.12:8480}
  w3: {site: west, address: 198.51.100.13, api: 198.51.100.13:8480}
api:
  tokens_file: /etc/quorate/tokens.yaml
  peer_key_file: /etc/quorate/peer.key
notifications:
  on-call:                                  # must not depend on either region
    webhook: {url_file: /etc/quorate/on-call.url}
checks:
  edge-serves:
    type: http
    level: readiness
    url: http://127.0.0.1:80/healthz
    on: [e1, e2, w1, w2]
    every: 1s
groups:
  pg-main:
    engine: postgres
    members: {e1: {}, e2: {}, w1: {}, w2: {}}
    witnesses: [e3, w3]
    durability: sync                        # inside the active region; the other one replicates asynchronously
    sites: {first: east}
    drills: {rehearsal: {schedule: "0 9 * * *"}}
    follows_leader:
      - dns: {provider: route53, name: db, zone: example.test, zone_id: Z0123456789ABC, ttl: 5}
    postgres:
      data_dir: /var/lib/postgresql/15/main
      config_file: /etc/postgresql/15/main/postgresql.conf
      bin_dir: /usr/lib/postgresql/15/bin
      socket_dir: /run/postgresql
      os_user: postgres
      admin: {user: postgres}
      monitor: {user: quorate, password_file: /etc/quorate/monitor.password}
      replication: {user: replicator, password_file: /etc/quorate/replication.password}
      rewind: {user: quorate_rewind, password_file: /etc/quorate/rewind.password}
  cache:
    engine: redis
    members: {e1: {}, e2: {}, w1: {}, w2: {}}
    witnesses: [e3, w3]
    sites: {first: east}
    follows_leader:
      - dns: {provider: route53, name: cache, zone: example.test, zone_id: Z0123456789ABC, ttl: 5}
    redis:
      data_dir: /var/lib/redis
      config_file: /etc/redis/redis.conf
      socket: /run/redis/redis-server.sock
      os_user: redis
      admin: {user: quorate-admin, password_file: /etc/quorate/redis-admin.password}
      monitor: {user: quorate, password_file: /etc/quorate/redis-monitor.password}
      replication: {user: quorate-replica, password_file: /etc/quorate/redis-replication.password}
  edge:                                     # Traefik runs in both regions. The public name points to the VIP of the active one
    engine: service
    members: {e1: {}, e2: {}, w1: {}, w2: {}}
    witnesses: [e3, w3]
    sites: {first: east}
    follows_leader:
      - vip: {address: 192.0.2.100/24, site: east}
      - vip: {address: 198.51.100.100/24, site: west}
      - dns:
          provider: route53
          name: app
          zone: example.test
          zone_id: Z0123456789ABC
          ttl: 60
          addresses: {east: [192.0.2.100], west: [198.51.100.100]}   # or a host name for each site, which makes a CNAME record
    service:
      runs: everywhere
      unit: traefik.service
      health: [edge-serves]
