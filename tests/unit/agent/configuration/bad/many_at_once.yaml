# one error of each kind, all reported together
coordination:
  local: {paht: /var/lib/quorate/coordination.sqlite}
nodes:
  pg1: {api: 127.0.0.1:8481, site: NO}
  pg2: {api: 127.0.0.1, site: dfw}
  pg2: {api: 127.0.0.1:8482}
defaults: {every: 5, timeout: 2s}
checks:
  gateway: {type: tcp, address: 127.0.0.1:443, on: [pg1, pg9]}
  pg-lag: {type: postgress, level: deep, dsn: "host=127.0.0.1 password=hunter2", requires: [gatewy]}
groups:
  pg-main:
    engine: postgres
    members:
      pg1: {port: 05433, data_dir: /srv/pg1, nofailover: perhaps}
      pg3: {port: 5434, data_dir: /srv/pg2}
    witnesses: [pg1]
    lease: {ttl: 5s, renew: 1}
    durability: synk
    max_lag: 16mb
    fence: [seal, wachdog]
    postgres: {socket_dir: run, monitor: {user: quorate, password: "${MONITOR_PASSWORD}"}}
