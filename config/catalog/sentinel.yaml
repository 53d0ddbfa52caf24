# yaml-language-server: $schema=../schema.json
# Example checks for one Redis Sentinel, at each level.
# Minimal ACL for sentinel.conf (before Redis 7, use +sentinel):
#   user quorate on >PASSWORD +ping +info +sentinel|get-master-addr-by-name +sentinel|master +sentinel|replicas +sentinel|ckquorum
nodes:
  redis1: {address: 192.0.2.21, api: 192.0.2.21:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  sentinel1-alive:
    type: sentinel
    level: liveness
    host: 192.0.2.21
    user: quorate
    password_file: /etc/quorate/sentinel.password
    every: 1s
    timeout: 500ms
  sentinel1-ready:                     # Sentinel knows the master, reports it as up, and is not in TILT mode
    type: sentinel
    level: readiness
    host: 192.0.2.21
    master: mymaster
    user: quorate
    password_file: /etc/quorate/sentinel.password
    requires: [sentinel1-alive]
  sentinel1-well:                      # Sentinel could authorise and perform a failover
    type: sentinel
    level: deep
    host: 192.0.2.21
    master: mymaster
    user: quorate
    password_file: /etc/quorate/sentinel.password
    requires: [sentinel1-alive]
