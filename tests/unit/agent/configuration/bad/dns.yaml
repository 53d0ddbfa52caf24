coordination:
  local: {path: /var/lib/quorate/coordination.sqlite}
nodes:
  pg1: {address: 192.0.2.11, api: 192.0.2.11:8481}
  pg2: {address: db2.example.test, api: 192.0.2.12:8482}
groups:
  pg-main:
    engine: postgres
    members:
      pg1: {port: 5433, data_dir: /srv/pg1}
      pg2: {port: 5434, data_dir: /srv/pg2}
    postgres: {socket_dir: /run/postgresql}
    follows_leader:
      - dns: {name: db}
      - dns: {provider: bind, name: db}
      - dns: {provider: rfc2136, name: a, zone: example.test}
      - dns: {provider: rfc2136, name: b, zone: example.test, server: "192.0.2.53:x"}
      - dns: {provider: rfc2136, name: c, zone: example.test, server: 192.0.2.53, ttl: 5ms}
      - dns: {provider: rfc2136, name: [db, "x y"], zone: example.test, server: 192.0.2.53}
      - dns: {provider: rfc2136, name: d, zone: example.test, server: 192.0.2.53, tsigfile: /etc/quorate/tsig.key}
      - dns: {provider: rfc2136, name: e, zone: example.test, server: 192.0.2.53, tsig_file: tsig.key}
      - dns: {provider: cloudflare, name: f, zone: example.test, zone_id: 0123456789abcdef0123456789abcdef, ttl: 5}
      - dns: {provider: powerdns, name: g, zone: example.test, url: "http://user:${WORD}@192.0.2.53:8081"}
      - dns: {provider: route53, name: h, zone: example.test, zone_id: Z1, health_check: abc}
      - dns: {provider: consul, name: db, addresses: {pg1: [db1..example.test]}}
      - dns: db.example.test
