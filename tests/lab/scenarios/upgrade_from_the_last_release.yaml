about: >-
  The last release runs a group under a write load. It manages a setting and a pg_hba rule, takes a backup, records a failed check and
  silences it. Its primary keeps a synchronous standby while the standbys are upgraded, and the primary changes in both directions while
  the versions are mixed. This version then uses everything that was stored. It needs a clone with its history.
start: {leader: h1, coordinator_leader: h2}
group:
  durability: sync
  lease: {ttl: 10s}
  vip: 192.0.2.100/24
backups: true
database: fresh
before:
  - host: h2
    shell: |
      start_with_release 8be01954
      mkdir $LAB/site
      touch $LAB/site/page
      setsid python -m http.server -d $LAB/site 8001 < /dev/null &> /dev/null &
      sed -i 's|^    postgres:$|&\n      parameters: {work_mem: 16MB}\n      pg_hba: [host all plain 198.51.100.0/24 md5]|' $LAB/h?/quorate.yaml
      tee -a $LAB/h?/quorate.yaml > /dev/null << END
      checks:
        page: {type: http, url: "http://192.0.2.12:8001/page", every: 1s, rise: 1, fall: 1, "on": [h2]}
      END
steps:
  - at: 1s
    host: h1
    shell: |
      prints 16MB sql "SHOW work_mem"
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100) AS n"
      released quorate backup setup main
      released quorate backup run main
  - wait: 0s
    host: h2
    shell: |
      rm $LAB/site/page
      eventually prints unhealthy api checks/page "check['status']"
      sleep 5
      touch $LAB/site/page
      eventually prints healthy api checks/page "check['status']"
      released quorate silence page --for 1h --reason move
  - {wait: 0s, host: h1, shell: watch_sync_standby}
  - {wait: 0s, phase: the standbys are upgraded, host: [h2, h3], shell: install_version this}
  - {wait: 5s, after: whole, host: h1, shell: always_had_sync_standby}
  - {after: whole, phase: failover from the old version to the new one, fault: kill_service, host: h1}
  - {after: takeover, host: h1, shell: "true"}
  - {after: whole, phase: switchover to the old version, host: h2, shell: quorate switchover main --to h1 --yes}
  - {after: whole, phase: the leader is upgraded, host: h1, shell: install_version this}
  - after: whole
    phase: the stored data is used
    host: [h1, h2, h3]
    shell: |
      rules="SELECT count(*) FROM pg_hba_file_rules WHERE address = '198.51.100.0'"
      prints '16MB|1' sql "SELECT current_setting('work_mem'), ($rules)"
      sed -i '/parameters: {work_mem/d; /pg_hba: /d' $QUORATE_CONFIG
      quorate config reload
      prints '4MB|0' sql "SELECT current_setting('work_mem'), ($rules)"
      eventually prints "[('page', 'move')]" api status "[(each['check'], each['why']) for each in silences]"
  - wait: 0s
    host: h1
    shell: |
      quorate uptime page
      quorate uptime page --output json | prints True json "subjects[0]['down_s'] >= 4 and subjects[0]['available_s'] > 0"
      target=$(sql "SELECT now()"); sleep 1
      sql "DROP TABLE orders"
      quorate restore main --to "$target" --dump $LAB/orders.dump --database postgres --table orders
      pg_restore -d postgres $LAB/orders.dump
      prints 100 sql "SELECT count(*) FROM orders"
  - {wait: 0s, host: h1, shell: quorate backup run main}
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  leader_changes: 2
  all_streaming: true
  phases: {the standbys are upgraded: {outage_s_max: 1}, the leader is upgraded: {outage_s_max: 1}}
