about: Archiving fails on the primary, and works on its successor. The failures that the former primary remembers do not degrade the group.
start: {leader: h1}
settings: {archive_mode: "on", archive_command: "test $(hostname) != h1"}
steps:
  - at: 1s
    host: h1
    shell: |
      sql 'SELECT pg_switch_wal()'
      eventually prints t sql 'SELECT failed_count > 0 FROM pg_stat_archiver'
      eventually quorate switchover main --to h2 --yes
      eventually prints t sql 'SELECT pg_is_in_recovery()'
  - {wait: 5s, host: h1, shell: eventually quorate status --check}
until: whole
expect: {leader_changes: 1, acknowledged_lost_max: 0}
