# yaml-language-server: $schema=../schema.json
# Example checks for TCP ports.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  gateway:
    type: tcp
    address: 192.0.2.1:22
  mail:
    type: tcp
    address: mail.example.test:25
    requires: [gateway]                # unknown instead of unhealthy while the gateway is down
    every: 30s
