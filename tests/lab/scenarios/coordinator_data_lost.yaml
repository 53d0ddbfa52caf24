about: >-
  The coordinator is restored from a snapshot, then wiped, and then its lease key is overwritten (sync). Each time one `recover` repairs the
  group, and the primary is not restarted. Finally the coordinator is wiped while the primary is fenced. No acknowledged row is lost.
start: {leader: h1}
steps:
  - {at: 0s, fault: coordinator_snapshot}
  - {at: 0s, host: h2, shell: "quorate switchover main --to h2 --yes"}
  - {after: whole, host: h2, shell: "sql 'SELECT pg_postmaster_start_time()' > $LAB/started"}
  - {at: 0s, phase: restored, fault: coordinator_restore}
  - {at: 0s, host: h2, shell: "obey 'quorate recover main --to h2'; eventually quorate status --check"}
  - {after: whole, phase: wiped, fault: coordinator_wipe}
  - {at: 0s, fault: coordinator_up}
  - {at: 0s, host: h3, shell: "obey 'quorate recover main --to h2'; eventually quorate status --check"}
  - after: whole
    phase: overwritten
    host: h2
    shell: |
      key quorate/main/lease 'edited by hand'
      obey 'quorate recover main --to h2'
      eventually quorate status --check
      prints "$(cat $LAB/started)|f" sql "SELECT pg_postmaster_start_time(), pg_is_in_recovery()"
      eventually recorded lease_rewritten "'root@h2' in entry['sentence'] and 'drill' in entry['sentence']"
  - {after: whole, phase: fenced, fault: coordinator_wipe}
  - {at: 0s, fault: partition, a: h2, b: [h1, h3]}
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
