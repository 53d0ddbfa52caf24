about: >-
  A server outside the group has a replication slot on the leader, which the file does not name. A switchover right after its creation keeps
  it, and so does a failover. Once it is dropped on the primary, no member retains WAL for it.
start: {leader: h1}
before: [{host: [h1, h2, h3], shell: "echo \"SELECT count(restart_lsn) FROM pg_replication_slots WHERE slot_name = 'dr_site'\" > $LAB/count"}]
steps:
  - at: 1s
    host: h1
    shell: |
      sql "SELECT pg_create_physical_replication_slot('dr_site', true)"
      quorate switchover main --to h2 --yes
  - {wait: 0s, host: [h2, h1, h3], shell: 'prints 1 sql "$(< $LAB/count)" || { test $QUORATE_NODE != h2; eventually prints 1 sql "$(< $LAB/count)"; }'}
  - {after: whole, fault: kill_service, host: leader}
  - {after: takeover, host: leader, shell: 'prints 1 sql "$(< $LAB/count)"'}
  - {after: whole, host: [h1, h2, h3], shell: 'eventually prints 1 sql "$(< $LAB/count)"'}
  - {wait: 0s, host: leader, shell: "sql \"SELECT pg_drop_replication_slot('dr_site')\""}
  - {wait: 0s, host: [h1, h2, h3], shell: 'eventually prints 0 sql "$(< $LAB/count)"'}
until: whole
expect: {outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
