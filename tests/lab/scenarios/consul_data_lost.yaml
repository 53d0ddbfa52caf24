about: >-
  Consul is restored from a snapshot, then wiped, and then its lease key is overwritten (sync). Each time one `recover` repairs the group,
  and the primary is not restarted. Finally Consul is wiped while the primary is fenced. No acknowledged row is lost.
start: {leader: h1}
group: {durability: sync}
steps:
  - at: 0s
    host: h2
    shell: |
      curl -sSf -o $LAB/snapshot http://192.0.2.12:8500/v1/snapshot
      quorate switchover main --to h2 --yes
  - after: whole
    phase: restored
    host: h2
    shell: |
      sql "SELECT pg_postmaster_start_time()" > $LAB/started
      curl -sSf -T $LAB/snapshot http://192.0.2.12:8500/v1/snapshot
      obey 'quorate recover main --to h2'
      eventually quorate status --check
  - {after: whole, phase: wiped, fault: consul_down}
  - {at: 0s, host: [h1, h2, h3], shell: "eventually prints '' pgrep -x consul; rm -r $LAB/$QUORATE_NODE/consul/data"}
  - {at: 0s, fault: consul_up}
  - {at: 0s, host: h3, shell: "obey 'quorate recover main --to h2'; eventually quorate status --check"}
  - after: whole
    phase: overwritten
    host: h2
    shell: |
      curl -sSf -X PUT -d 'edited by hand' http://192.0.2.12:8500/v1/kv/quorate/main/lease
      obey 'quorate recover main --to h2'
      eventually quorate status --check
      prints "$(cat $LAB/started)|f" sql "SELECT pg_postmaster_start_time(), pg_is_in_recovery()"
      eventually recorded lease_rewritten "'root@h2' in entry['sentence'] and 'drill' in entry['sentence']"
  - {after: whole, phase: fenced, fault: consul_down}
  - {at: 0s, fault: partition, a: h2, b: [h1, h3]}
  - {at: 0s, host: [h1, h2, h3], shell: "eventually prints '' pgrep -x consul; rm -r $LAB/$QUORATE_NODE/consul/data"}
  - {at: 0s, host: h2, shell: "eventually prints '' sql 'SELECT 1 WHERE NOT pg_is_in_recovery()'"}
  - {at: 0s, fault: heal}
  - at: 0s
    host: h1
    shell: |
      obey 'quorate recover main --to h2' --accept-data-loss  # h2 is stopped, so the loss is unknown until it has been compared
      eventually quorate status --check
      quorate history main --verify
  - {after: whole, phase: failover, fault: kill_service, host: h2}
until: takeover
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
