# yaml-language-server: $schema=../schema.json
# Example checks for systemd units. Each node checks its local units; use `on` to select the nodes.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}   # must match the host name, or set QUORATE_NODE=app1
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  exporter:                            # one unit
    type: systemd
    unit: node-exporter.service
  units:                               # no unit on this host may be in the failed state
    type: systemd
    every: 1m
