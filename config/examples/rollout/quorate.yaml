# yaml-language-server: $schema=../../schema.json
coordination:
  local: {path: /var/lib/quorate/coordination.sqlite}   # with several proxy hosts, use Consul or etcd
nodes:
  edge1: {api: "127.0.0.1:8480"}
checks:                                                 # directly at each side, not through the proxy
  blue: {type: http, url: "http://blue/health", severity: info}     # info: the idle side may be stopped
  green: {type: http, url: "http://green/health", severity: info}
  traefik: {type: tcp, address: "traefik:80"}
traffic:
  shop:
    sides:
      blue: {needs: [blue]}
      green: {needs: [green]}
    start: blue
    traefik_file:
      path: /var/lib/quorate-proxy/shop.yaml
      service: shop
      services: {blue: blue, green: green}
      api: http://traefik:8080
    rollout: {steps: [5, 25, 50, 100], hold: 1m}
