# yaml-language-server: $schema=../schema.json
# Example checks for Consul servers. Each server is checked separately, so that a partitioned one is detected. With ACLs, level deep needs a
# token with operator = "read", agent_prefix "" { policy = "read" } and key "quorate/check" { policy = "read" }.
nodes:
  h1: {address: 192.0.2.11, api: 192.0.2.11:8480}
  h2: {address: 192.0.2.12, api: 192.0.2.12:8480}
  h3: {address: 192.0.2.13, api: 192.0.2.13:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  consul-alive:                        # each node checks its local server
    type: consul
    level: liveness
    url: http://127.0.0.1:8500
    every: 1s
    timeout: 500ms
  consul-ready:
    type: consul
    level: readiness
    url: http://127.0.0.1:8500
    peers: 3
    requires: [consul-alive]
  consul-well:
    type: consul
    level: deep
    url: http://127.0.0.1:8500
    token_file: /etc/quorate/consul-check.token
    peers: 3
    every: 15s
    requires: [consul-alive]
