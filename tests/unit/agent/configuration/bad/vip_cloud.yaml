coordination:
  local: {path: /var/lib/quorate/coordination.sqlite}
nodes:
  pg1: {address: 192.0.2.11, api: 192.0.2.11:8481}
  pg2: {address: 192.0.2.12, api: 192.0.2.12:8482}
groups:
  pg-main:
    engine: postgres
    members:
      pg1: {port: 5433, data_dir: /srv/pg1}
      pg2: {port: 5434, data_dir: /srv/pg2}
    postgres: {socket_dir: /run/postgresql}
    follows_leader:
      - vip: {address: 203.0.113.1/32, cloud: {provider: hetzner, servers: {pg1: 1}}}
      - vip: {address: 203.0.113.2/32, cloud: {provider: hetzner, servers: {pg1: 1, pg2: 1}}}
      - vip: {address: 203.0.113.3/32, cloud: {provider: hezner}}
      - vip: {address: 203.0.113.4/32, cloud: {provider: aws, instances: {pg1: i-00000001, pg2: db2}}}
      - vip: {address: "2001:db8::5/128", cloud: {provider: aws, region: eu-central-1, instances: {pg1: i-00000001, pg2: i-00000002}}}
      - vip: {address: 203.0.113.6/32, mode: cloud}
      - vip: {address: 203.0.113.7/32, cloud: {provider: hetzner, server: {pg1: 1}}}
