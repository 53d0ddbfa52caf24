# yaml-language-server: $schema=../schema.json
# Example check that runs a custom command: a Nagios plugin, or any program that exits with 0, 1, 2 or 3.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}   # must match the host name, or set QUORATE_NODE=app1
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  disk:                                # a Nagios plugin
    type: exec
    command: [/usr/lib/nagios/plugins/check_disk, -w, 15%, -c, 5%, -p, /var/lib/postgresql]
    every: 1m
    timeout: 10s
