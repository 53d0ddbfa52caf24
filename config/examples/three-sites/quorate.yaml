# yaml-language-server: $schema=../../schema.json
# Two regions with data, and a small witness in a third (docs/regions.md). One Consul cluster has a server on e1, w1 and the witness, so no
# region has a majority. If the primary's region is lost, the other one takes over by itself after failover_delay.
coordination:
  consul:
    url: [https://127.0.0.1:8501, https://192.0.2.11:8501, https://198.51.100.11:8501, https://203.0.113.11:8501]
    ca: /etc/quorate/coordinator-ca.pem         # `quorate init --consul-config` writes these
    cert: /etc/quorate/coordinator-client.pem
    tls_server_name: server.dc1.consul
    token_file: /etc/quorate/consul.token
nodes:
  e1: {site: east, address: 192.0.2.11, api: 192.0.2.11:8480}
  e2: {site: east, address: 192.0.2.12, api: 192.0.2.12:8480}
  w1: {site: west, address: 198.51.100.11, api: 198.51.100.11:8480}
  w2: {site: west, address: 198.51.100.12, api: 198.51.100.12:8480}
  witness: {site: north, address: 203.0.113.11, api: 203.0.113.11:8480}
api:
  tokens_file: /etc/quorate/tokens.yaml
  peer_key_file: /etc/quorate/peer.key
groups:
  pg-main:
    engine: postgres
    members: {e1: {priority: 100}, e2: {priority: 90}, w1: {priority: 80}, w2: {priority: 70}}
    witnesses: [witness]
    sites:
      sync_standby: other_site              # no write is lost with a region; each commit takes one round trip between the regions
      failover_delay: 1m
    follows_leader:
      - vip: {address: 192.0.2.100/24, site: east}
      - vip: {address: 198.51.100.100/24, site: west}
      - dns:
          provider: route53
          name: db
          zone: example.test
          zone_id: Z0123456789ABC
          ttl: 60
          addresses: {east: [192.0.2.100], west: [198.51.100.100]}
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
