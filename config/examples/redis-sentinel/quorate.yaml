# yaml-language-server: $schema=../../schema.json
# Three hosts, each with Redis, Sentinel and an agent. Sentinel fails Redis over; the VIP follows its choice within half a second.
#
# Only this group's history lies in the coordinator, so a file on each host is enough. Have Sentinel tell the agent of what it does, too:
# a program /usr/local/bin/quorate-event with the lines `#!/bin/sh` and `exec quorate sentinel-event --token-file FILE "$@"` (a token with the
# role read; Redis' user must be able to read it and this file), and in sentinel.conf
#   sentinel notification-script mymaster /usr/local/bin/quorate-event
#   sentinel client-reconfig-script mymaster /usr/local/bin/quorate-event
# The user of the sentinels needs what config/catalog/sentinel.yaml says, and `+subscribe allchannels +sentinel|failover` (for switchovers).
coordination:
  local: {path: /var/lib/quorate/_coordination/local.sqlite}   # the agent's unit makes this folder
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
    host: 127.0.0.1                         # each agent asks the Sentinel of its own host
    user: quorate
    password_file: /etc/quorate/sentinel.password
groups:
  redis-cache:
    engine: sentinel
    members: {redis1: {}, redis2: {}, redis3: {}}
    follows_leader:
      - vip: {address: 192.0.2.101/24}      # needs CAP_NET_ADMIN, CAP_NET_RAW and pip install 'quorate[net]'
      - hook: {on_elected: [/usr/local/bin/tell-the-cache-warmer]}
    sentinel:
      sentinels: [192.0.2.21:26379, 192.0.2.22:26379, 192.0.2.23:26379]
      master: mymaster
      user: quorate
      password_file: /etc/quorate/sentinel.password
