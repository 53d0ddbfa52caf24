# yaml-language-server: $schema=../schema.json
# Example checks for file systems.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  root-disk:                           # free space and inodes
    type: storage
    path: /
    every: 1m
  data-disk:
    type: storage
    path: /var/lib/postgresql
    mounted: false                     # a directory on a file system, not its mount point
    degraded_below_percent: 20
    every: 30s
  uploads:                             # a network share
    type: storage
    path: /srv/uploads
    writes: true                       # the agent's user must be allowed to write here
    every: 30s
    timeout: 10s
