# yaml-language-server: $schema=../../schema.json
# Three hosts, each with a Consul server, an agent and Redis 7 or Valkey, without Sentinel. If the primary or its host fails, the best
# replica is promoted. Each reply waits until a replica has the writes before it, so a failover loses no acknowledged write.
# In each redis.conf, set `unixsocket`, `masterauth` and the three ACL users below. Only quorate may set `replicaof`.
coordination:
  consul:
    url: [https://127.0.0.1:8501, https://192.0.2.11:8501, https://192.0.2.12:8501, https://192.0.2.13:8501]
    ca: /etc/quorate/coordinator-ca.pem         # `quorate init --consul-config` writes these
    cert: /etc/quorate/coordinator-client.pem
    tls_server_name: server.dc1.consul
    token_file: /etc/quorate/consul.token   # ACL policy: config/consul/policy.hcl
nodes:
  redis1: {address: 192.0.2.11, api: 192.0.2.11:8480}
  redis2: {address: 192.0.2.12, api: 192.0.2.12:8480}
  redis3: {address: 192.0.2.13, api: 192.0.2.13:8480}
api:
  tokens_file: /etc/quorate/tokens.yaml   # operator tokens; required because the agents listen on the network
  peer_key_file: /etc/quorate/peer.key    # `openssl rand -hex 32`, the same on every host; required for failsafe mode
checks:
  redis-alive:
    type: redis
    level: liveness
    host: 127.0.0.1
    user: quorate
    password_file: /etc/quorate/redis-monitor.password
    every: 1s
groups:
  cache:
    engine: redis
    members:
      redis1: {priority: 100}
      redis2: {priority: 90}
      redis3: {priority: 80}
    lease: {ttl: 2s, renew: 500ms, fence_budget: 300ms}
    follows_leader:
      - vip: {address: 192.0.2.100/24}      # needs CAP_NET_ADMIN, CAP_NET_RAW and the extra net
    redis:
      data_dir: /var/lib/redis
      config_file: /etc/redis/redis.conf
      socket: /run/redis/redis-server.sock
      os_user: redis
      admin: {user: quorate-admin, password_file: /etc/quorate/redis-admin.password}                    # ~* &* +@all
      monitor: {user: quorate, password_file: /etc/quorate/redis-monitor.password}                      # ~quorate:probe +ping +info +config|get +setrange
      replication: {user: quorate-replica, password_file: /etc/quorate/redis-replication.password}      # +ping +psync +sync +replconf
