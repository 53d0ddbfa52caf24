about: >-
  Version 0.2.0 takes a backup and begins a point-in-time restore. While that job waits for its confirmation, one host after the other is
  upgraded to this version, which then completes it. It needs a clone with its history.
coordinator: {type: consul}  # the release supports no other
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync, lease: {ttl: 10s}}
backups: true
database: fresh
before:
  - {host: h1, shell: start_with_release f9181e5}
steps:
  - at: 1s
    host: h1
    shell: |
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100) AS n"
      released quorate backup setup main
      released quorate backup run main
  - wait: 2s
    host: h1
    shell: |
      target=$(sql "SELECT now()"); sleep 1
      sql "DROP TABLE orders"
      released quorate restore main --to "$target" --stage-only
      job identity > $LAB/job
  - {wait: 0s, phase: upgrade, host: [h2, h3, h1], shell: install_version this}
  - after: whole
    phase: restore
    host: h2
    shell: |
      prints $(< $LAB/job) job identity
      quorate job confirm $(< $LAB/job) --yes --accept-data-loss --detach
  - {wait: 0s, host: h2, shell: "eventually prints 100 sql 'SELECT count(*) FROM orders'"}
  - {wait: 0s, host: h2, shell: "quorate job show $(< $LAB/job) --follow"}
  - {after: whole, host: [h1, h2, h3], shell: "prints 100 sql 'SELECT count(*) FROM orders'; quorate backup list main"}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true, phases: {upgrade: {outage_s_max: 1}}}
may_page: A point-in-time restore stops the group, as docs/restore.md says.
