# yaml-language-server: $schema=../schema.json
# Example checks for TLS certificates.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  shop-certificates:
    type: tls
    address: shop.example.test:443
    names: [shop.example.test, www.shop.example.test]
    every: 1m
  pg-certificate:
    type: tls
    address: db.example.test:5432
    protocol: postgres
    ca: /etc/quorate/tls/ca.pem
    degraded_before_expiry: 720h
    every: 1m
