# yaml-language-server: $schema=../../schema.json
# A web shop on three hosts: Postgres, Redis and a pair of Traefiks, each behind a VIP, and two Kubernetes clusters for its batch jobs.
# Every host also runs a Consul server and an instance of the shop. `make tour` runs this file; docs/full-stack.md explains it.
coordination:
  consul:
    url: [https://127.0.0.1:8501, https://192.0.2.11:8501, https://192.0.2.12:8501, https://192.0.2.13:8501]
    ca: /etc/quorate/coordinator-ca.pem         # `quorate init --consul-config` writes these
    cert: /etc/quorate/coordinator-client.pem
    tls_server_name: server.dc1.consul
nodes:
  node1: {address: 192.0.2.11, api: 192.0.2.11:8480}
  node2: {address: 192.0.2.12, api: 192.0.2.12:8480}
  node3: {address: 192.0.2.13, api: 192.0.2.13:8480}
api:
  tokens_file: /etc/quorate/tokens.yaml
  peer_key_file: /etc/quorate/peer.key

groups:
  pg-main:
    engine: postgres
    members: [node1, node2, node3]
    follows_leader:
      - vip: {address: 192.0.2.100/24}
      - dns: {provider: rfc2136, name: db, zone: example.test, server: 192.0.2.41, tsig_file: /etc/quorate/tsig.key, secondaries: []}
    client: {dsn: host=192.0.2.100 dbname=shop user=shop, password_file: /etc/quorate/shop.password}
    postgres:
      data_dir: /var/lib/postgresql/15/main
      config_file: /etc/postgresql/15/main/postgresql.conf
      bin_dir: /usr/lib/postgresql/15/bin
      socket_dir: /run/postgresql
      os_user: postgres
      monitor: {user: quorate, password_file: /etc/quorate/monitor.password}
      replication: {user: replicator, password_file: /etc/quorate/replication.password}
      rewind: {user: quorate_rewind, password_file: /etc/quorate/rewind.password}
  cache:
    engine: redis
    members: [node1, node2, node3]
    follows_leader:
      - vip: {address: 192.0.2.101/24}
    client: {host: 192.0.2.101, password_file: /etc/quorate/redis.password}
    redis:
      data_dir: /var/lib/redis
      config_file: /etc/redis/redis.conf
      os_user: redis
      admin: {user: default, password_file: /etc/quorate/redis.password}
      monitor: {user: default, password_file: /etc/quorate/redis.password}
  edge:
    engine: service
    members: [node1, node2]
    witnesses: [node3]
    follows_leader:
      - vip: {address: 192.0.2.102/24}
    client: {url: "http://192.0.2.102/healthz"}
    service: {runs: everywhere, unit: traefik.service, health: [traefik-ready]}

checks:
  # Liveness: is it running? One instance of the shop may fail without a page, because Traefik uses the others.
  shop: {type: http, level: liveness, url: "http://127.0.0.1:8000/healthz", every: 2s, timeout: 1s, severity: warning}
  # Readiness: does it serve?
  traefik-ready: {type: traefik, level: readiness, url: "http://127.0.0.1:8080", routers: [shop], on: [node1, node2], every: 1s}
  storefront: {type: http, level: readiness, url: "http://192.0.2.102/healthz"}
  east:
    type: cloudspace
    level: readiness
    cloudspace: east
    kubeconfig: /etc/quorate/east.kubeconfig
    provider: &workers {type: kubernetes, pool_label: example.test/pool, pools: {workers: {min: 2, max: 10}}}
  west: {type: cloudspace, level: readiness, cloudspace: west, kubeconfig: /etc/quorate/west.kubeconfig, provider: *workers}
  # Deep: is it healthy inside? The groups page for an outage, so these only warn.
  postgres: {type: postgres, level: deep, dsn: host=127.0.0.1 user=quorate dbname=postgres,
             password_file: /etc/quorate/monitor.password, severity: warning}
  redis: {type: redis, level: deep, host: 127.0.0.1, password_file: /etc/quorate/redis.password, severity: warning}
  consul: {type: consul, level: deep, severity: warning}

gates:
  ha: {needs: [east, east/workers, west, west/workers], hold: 10s}   # a deployment waits for it with: quorate gate ha --wait 75m
ha: {primary: east, secondary: west, gate: ha}

notifications:
  chat: {webhook: {url_file: /etc/quorate/chat.url}}

alerts:
  alertmanagers: ["http://192.0.2.41:9093"]
remediations:
  restart-shop:
    matchers: [alertname=ShopHangs]       # see shop.rules.yml
    node: "{instance}"
    confirm: {shop: there}                # an alert alone restarts nothing
    steps: [{restart: {unit: shop.service}}]
    settle: 10s
    mode: act
