about: >-
  Version 0.2.0 runs a group under a write load. It takes a backup, sets traffic weights and records a failed check. One host after the
  other is upgraded, and the group fails over while the versions are mixed. This version then opens everything that was stored, and
  restores a table from that backup. It needs Traefik, and a clone with its history.
coordinator: {type: consul}  # the release supports no other
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync, lease: {ttl: 10s}, vip: 192.0.2.100/24}
backups: true
database: fresh
before:
  - host: h2
    shell: |
      start_with_release f9181e5
      mkdir $LAB/routes $LAB/site
      touch $LAB/site/page
      cat > $LAB/routes/shop.yaml << END
      http:
        routers: {shop: {rule: "PathPrefix(\`/\`)", entryPoints: [web], service: shop}}
        services:
          blue: {loadBalancer: {servers: [{url: "http://127.0.0.1:8001"}]}}
          green: {loadBalancer: {servers: [{url: "http://127.0.0.1:8001"}]}}
      END
      setsid python -m http.server -d $LAB/site 8001 < /dev/null &> /dev/null &
      setsid traefik --entrypoints.web.address=:80 --api.insecure=true --metrics.prometheus=true --global.checknewversion=false \
        --providers.file.directory=$LAB/routes < /dev/null &> $LAB/traefik.log &
      tee -a $LAB/h?/quorate.yaml > /dev/null << END
      checks:
        page: {type: http, url: "http://192.0.2.12:8001/page", every: 1s, rise: 1, fall: 1, "on": [h2]}
      traffic:
        shop:
          "on": [h2]
          sides: {blue: {needs: [page]}, green: {needs: [page]}}
          start: blue
          traefik_file: {path: $LAB/routes/weights.yaml, service: shop, services: {blue: blue, green: green}, api: "http://127.0.0.1:8080"}
      END
steps:
  - at: 1s
    host: h1
    shell: |
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100) AS n"
      released quorate backup setup main
      released quorate backup run main
      job identity > $LAB/job
  - wait: 0s
    host: h2
    shell: |
      rm $LAB/site/page
      eventually prints unhealthy api checks/page "check['status']"
      sleep 3
      touch $LAB/site/page
      eventually released quorate traffic shop --set green=30 --reason canary
  - {wait: 0s, phase: the standbys are upgraded, host: [h2, h3], shell: install_version this}
  - {after: whole, phase: failover from the old version to the new one, fault: kill_service, host: h1}
  - {after: takeover, host: h1, shell: "true"}
  - {after: whole, phase: switchover to the old version, host: h2, shell: quorate switchover main --to h1 --yes}
  - {after: whole, phase: the leader is upgraded, host: h1, shell: install_version this}
  - after: whole
    phase: the stored data is opened
    host: h2
    shell: |
      quorate job show $(< $LAB/job) --output json | prints succeeded json outcome
      eventually prints "{'blue': 70, 'green': 30}" api traffic/shop "proxies[0]['weights']"
      api checks/page "day['availability_ratio']"
      prints True api checks/page "0.5 < day['availability_ratio'] < 1"
  - wait: 0s
    host: h1
    shell: |
      target=$(sql "SELECT now()"); sleep 1
      sql "DROP TABLE orders"
      quorate restore main --to "$target" --dump $LAB/orders.dump --database postgres --table orders
      pg_restore -d postgres $LAB/orders.dump
      prints 100 sql "SELECT count(*) FROM orders"
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  leader_changes: 2
  all_streaming: true
  phases: {the standbys are upgraded: {outage_s_max: 1}, the leader is upgraded: {outage_s_max: 1}}
