# yaml-language-server: $schema=../schema.json
# Example checks that ping a host.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  router:
    type: ping
    host: 192.0.2.1
  other-site:                          # a lossy or slow link is degraded
    type: ping
    host: 198.51.100.1
    count: 10
    max_loss_percent: 10
    slow_after: 100ms
    every: 30s
