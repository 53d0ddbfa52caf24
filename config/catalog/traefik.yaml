# yaml-language-server: $schema=../schema.json
# Example checks for Traefik 3. Its static configuration needs `ping: {}` and `api: {}` (with its own router, or insecure on an entry point
# that only this host can reach). edge-well also needs `metrics: {prometheus: {}}`. Give each Traefik service a health check, because
# Traefik otherwise reports every server as UP. Set `transport.lifeCycle.requestAcceptGraceTimeout` on the entry points so that Traefik
# reports when it is draining.
nodes:
  edge1: {address: 192.0.2.31, api: 192.0.2.31:8480}
  edge2: {address: 192.0.2.32, api: 192.0.2.32:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  edge-alive:                          # each edge node checks its local Traefik
    type: traefik
    level: liveness
    url: http://127.0.0.1:8080
    on: [edge1, edge2]
    every: 1s
    timeout: 500ms
  edge-ready:
    type: traefik
    level: readiness
    url: http://127.0.0.1:8080
    entry_points: [web, websecure]
    routers: [shop@file]
    services: [shop@file]
    requests:                          # sent through this node's entry point, regardless of DNS
      - {url: "https://shop.example.test/healthz"}
    on: [edge1, edge2]
    requires: [edge-alive]
  edge-well:
    type: traefik
    level: deep
    url: http://127.0.0.1:8080
    certificates: [shop.example.test]  # degraded two weeks before expiry, unhealthy three days before
    metrics_url: http://127.0.0.1:8080/metrics
    config_files: [/etc/traefik/dynamic]
    on: [edge1, edge2]
    every: 15s
    requires: [edge-alive]
