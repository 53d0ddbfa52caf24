# yaml-language-server: $schema=../schema.json
# Example checks for DNS names. Requires the extra dns.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  shop-name:                           # through the name servers in resolv.conf
    type: dns
    name: shop.example.test
    every: 30s
  db-name:                             # at one name server
    type: dns
    name: db.example.test
    server: 192.0.2.53
    expect: [192.0.2.10]
    every: 30s
