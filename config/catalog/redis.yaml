# yaml-language-server: $schema=../schema.json
# Example checks for a Redis primary and its replica, at each level.
# Minimal ACL: ACL SETUSER quorate on >PASSWORD +ping +info +select (and, for write_key: +set ~quorate:*).
nodes:
  redis1: {address: 192.0.2.21, api: 192.0.2.21:8480}
  redis2: {address: 192.0.2.22, api: 192.0.2.22:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  redis1-alive: &alive
    type: redis
    level: liveness
    host: 192.0.2.21
    user: quorate
    password_file: /etc/quorate/redis.password
    every: 1s
    timeout: 500ms
  redis2-alive:
    <<: *alive
    host: 192.0.2.22
  redis1-ready:
    type: redis
    level: readiness
    host: 192.0.2.21
    user: quorate
    password_file: /etc/quorate/redis.password
    min_replicas: 1
    requires: [redis1-alive]
  redis1-well: &well
    type: redis
    level: deep
    host: 192.0.2.21
    user: quorate
    password_file: /etc/quorate/redis.password
    max_lag: 1MiB
    write_key: quorate:check           # written only on a primary
    requires: [redis1-alive]
  redis2-well:
    <<: *well
    host: 192.0.2.22
    requires: [redis2-alive]
