# yaml-language-server: $schema=../../schema.json
# Two Traefik hosts share a VIP, and a third host is a witness. Traefik runs on both under its own systemd unit. If it crashes or cannot
# reach its backends, the VIP moves to the other host within a second. Traefik's configuration needs `ping: {}`, and its entry points must
# listen on all addresses (":443"), not only on the VIP.
coordination:
  consul:
    url: [https://127.0.0.1:8501, https://192.0.2.31:8501, https://192.0.2.32:8501, https://192.0.2.33:8501]
    ca: /etc/quorate/coordinator-ca.pem         # `quorate init --consul-config` writes these
    cert: /etc/quorate/coordinator-client.pem
    tls_server_name: server.dc1.consul
    token_file: /etc/quorate/consul.token   # ACL policy: config/consul/policy.hcl
nodes:
  edge1: {address: 192.0.2.31, api: 192.0.2.31:8480}
  edge2: {address: 192.0.2.32, api: 192.0.2.32:8480}
  watcher: {address: 192.0.2.33, api: 192.0.2.33:8480}
api:
  tokens_file: /etc/quorate/tokens.yaml   # operator tokens; required because the agents listen on the network
  peer_key_file: /etc/quorate/peer.key    # `openssl rand -hex 32`, the same on every host; required for failsafe mode
checks:
  edge-serves:                            # end to end through a backend; /ping only shows that the process is running
    type: http
    level: readiness
    url: http://127.0.0.1:80/healthz
    on: [edge1, edge2]
    every: 250ms
    timeout: 300ms
    fall: 2
groups:
  edge:
    engine: service
    members:
      edge1: {priority: 100}
      edge2: {priority: 90}
    witnesses: [watcher]
    lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}
    follows_leader:
      - vip: {address: 192.0.2.100/24}      # needs CAP_NET_ADMIN, CAP_NET_RAW and the extra net
    service:
      runs: everywhere
      unit: traefik.service
      health: [edge-serves]
      preempt: false                      # true: fail back to edge1 once it has been healthy for preempt_after
