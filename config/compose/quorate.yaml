# yaml-language-server: $schema=../schema.json
# The members of compose.yaml. Each takes its node name from the host name of its container.
state_dir: /var/lib/postgresql/data/quorate   # on the database volume, so that state and data stay together
coordination:
  consul:
    url: ["https://${NET}.21:8501", "https://${NET}.22:8501", "https://${NET}.23:8501"]
    ca: /etc/quorate/secrets/coordinator-ca.pem
    cert: /etc/quorate/secrets/coordinator-client.pem
    tls_server_name: server.dc1.consul
api:
  tokens_file: /etc/quorate/secrets/tokens.yaml
  peer_key_file: /etc/quorate/secrets/peer.key
nodes:
  pg1: {address: "${NET}.11", api: "${NET}.11:8480", listen: "0.0.0.0:8480"}
  pg2: {address: "${NET}.12", api: "${NET}.12:8480", listen: "0.0.0.0:8480"}
  pg3: {address: "${NET}.13", api: "${NET}.13:8480", listen: "0.0.0.0:8480"}
checks:
  postgres:
    type: postgres
    level: deep
    dsn: host=127.0.0.1 user=quorate dbname=postgres
    password_file: /etc/quorate/secrets/monitor.password
groups:
  pg-main:
    engine: postgres
    members: {pg1: {}, pg2: {}, pg3: {}}
    durability: sync
    postgres:
      data_dir: /var/lib/postgresql/data/main
      bin_dir: /opt/quorate/member            # the image's programs, with the options of the service's command
      socket_dir: /run/postgresql
      admin: {user: postgres, password_file: /etc/quorate/secrets/admin.password}
      monitor: {user: quorate, password_file: /etc/quorate/secrets/monitor.password}
      replication: {user: replicator, password_file: /etc/quorate/secrets/replication.password}
      rewind: {user: quorate_rewind, password_file: /etc/quorate/secrets/rewind.password}
alerts:
  alertmanagers: ["http://alertmanager:9093"]
remediations:
  unwell-leader:                              # a dry run, which only reports what it would do
    matchers: [alertname=QuorateCheckUnhealthy, check=postgres]
    node: "{instance}"
    confirm: {postgres: there}
    steps: [{switchover: pg-main}]
