# yaml-language-server: $schema=../../schema.json
# Three hosts, each with Redis, Sentinel and an agent. Sentinel manages the failover, and the VIP follows within half a second.
#
# The coordinator stores only this group's history, so a local file on each host is enough. To forward Sentinel's events to the agent,
# create /usr/local/bin/quorate-event with the lines `#!/bin/sh` and `exec quorate sentinel-event --token-file FILE "$@"` (the token needs
# the role read, and the Redis user must be able to read it and this file), and add to sentinel.conf:
#   sentinel notification-script mymaster /usr/local/bin/quorate-event
#   sentinel client-reconfig-script mymaster /usr/local/bin/quorate-event
# The Sentinel user needs the ACL in config/catalog/sentinel.yaml, plus `+subscribe allchannels +sentinel|failover` for switchovers.
coordination:
  local: {path: /var/lib/quorate/_coordination/local.sqlite}
nodes:
  redis1: {address: 192.0.2.21, api: 192.0.2.21:8480}
  redis2: {address: 192.0.2.22, api: 192.0.2.22:8480}
  redis3: {address: 192.0.2.23, api: 192.0.2.23:8480}
api:
  tokens_file: /etc/quorate/tokens.yaml
checks:
  sentinel-well:
    type: sentinel
    level: deep
    host: 127.0.0.1                         # each agent checks its local Sentinel
    user: quorate
    password_file: /etc/quorate/sentinel.password
groups:
  redis-cache:
    engine: sentinel
    members: {redis1: {}, redis2: {}, redis3: {}}
    follows_leader:
      - vip: {address: 192.0.2.101/24}      # needs CAP_NET_ADMIN, CAP_NET_RAW and the extra net
      - hook: {on_elected: [/usr/local/bin/tell-the-cache-warmer]}
    sentinel:
      sentinels: [192.0.2.21:26379, 192.0.2.22:26379, 192.0.2.23:26379]
      master: mymaster
      user: quorate
      password_file: /etc/quorate/sentinel.password
      redis: {user: quorate, password_file: /etc/quorate/redis.password}   # for a switchover without loss; docs/redis.md has the ACL
