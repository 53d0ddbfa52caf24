# yaml-language-server: $schema=../../schema.json
# The members of stack.yaml. Each takes its node name from the host name of its container.
state_dir: /var/lib/postgresql/data/quorate   # on the database volume, so that state and data stay together
coordination:
  consul:
    url: ["https://consul-host1:8501", "https://consul-host2:8501", "https://consul-host3:8501"]
    ca: /etc/quorate/secrets/coordinator-ca.pem
    cert: /etc/quorate/secrets/coordinator-client.pem
    tls_server_name: server.dc1.consul
api:
  tokens_file: /etc/quorate/secrets/tokens.yaml
  peer_key_file: /etc/quorate/secrets/peer.key
nodes:
  pg-host1: {address: pg-host1, api: "pg-host1:8480", listen: "0.0.0.0:8480"}
  pg-host2: {address: pg-host2, api: "pg-host2:8480", listen: "0.0.0.0:8480"}
  pg-host3: {address: pg-host3, api: "pg-host3:8480", listen: "0.0.0.0:8480"}
checks:
  postgres:
    type: postgres
    level: deep
    dsn: host=127.0.0.1 user=quorate dbname=postgres
    password_file: /etc/quorate/secrets/monitor.password
  disk: {type: storage, path: /var/lib/postgresql/data, every: 1m}
groups:
  pg-main:
    engine: postgres
    members: {pg-host1: {}, pg-host2: {}, pg-host3: {}}
    durability: sync
    fence: [seal, watchdog]                   # no kernel fence, because tasks have no fixed addresses
    postgres:
      data_dir: /var/lib/postgresql/data/main
      bin_dir: /opt/quorate/member            # the image's programs, with the options of the service's command
      socket_dir: /run/postgresql
      admin: {user: postgres, password_file: /etc/quorate/secrets/admin.password}
      monitor: {user: quorate, password_file: /etc/quorate/secrets/monitor.password}
      replication: {user: replicator, password_file: /etc/quorate/secrets/replication.password}
      rewind: {user: quorate_rewind, password_file: /etc/quorate/secrets/rewind.password}
