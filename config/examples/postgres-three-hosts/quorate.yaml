# yaml-language-server: $schema=../../schema.json
# Three hosts, each with a Consul server and an agent. Two run Postgres 15, and the third is a witness. It survives the loss of any one
# host. In Consul's configuration, `performance { raft_multiplier = 1 }` shortens leader elections from 14 s to 3 s, and `autopilot {
# cleanup_dead_servers = false }` lets it survive a second failure soon after the first.
coordination:
  consul:
    url: [https://127.0.0.1:8501, https://192.0.2.11:8501, https://192.0.2.12:8501, https://192.0.2.13:8501]
    ca: /etc/quorate/coordinator-ca.pem         # `quorate init --consul-config` writes these
    cert: /etc/quorate/coordinator-client.pem
    tls_server_name: server.dc1.consul
    token_file: /etc/quorate/consul.token   # ACL policy: config/consul/policy.hcl
nodes:
  pg1: {address: 192.0.2.11, api: 192.0.2.11:8480}
  pg2: {address: 192.0.2.12, api: 192.0.2.12:8480}
  edge1: {address: 192.0.2.13, api: 192.0.2.13:8480}
api:
  tokens_file: /etc/quorate/tokens.yaml   # operator tokens; required because the agents listen on the network
  peer_key_file: /etc/quorate/peer.key    # `openssl rand -hex 32`, the same on every host; required for failsafe mode
checks:
  pg-alive:
    type: postgres
    level: liveness
    dsn: host=127.0.0.1 user=quorate dbname=postgres
    password_file: /etc/quorate/monitor.password
    on: [pg1, pg2]
    every: 1s
    fall: 1
groups:
  pg-main:
    engine: postgres
    members:
      pg1: {priority: 100}
      pg2: {priority: 90}
    witnesses: [edge1]                    # if it also runs Postgres, make it a member instead
    follows_leader:
      - vip: {address: 192.0.2.100/24}      # needs CAP_NET_ADMIN, CAP_NET_RAW and the extra net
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
