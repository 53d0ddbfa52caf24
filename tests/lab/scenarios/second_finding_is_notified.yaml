about: >-
  archive_command fails, and that is notified. Then the only standby is made read-only, so that the next failover would accept no writes.
  That must be notified too.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
settings: {archive_mode: "on", archive_command: "false"}
workload: {every: 500ms, through: leader}
steps:
  - {at: 1s, fault: config_change, host: [h1, h2, h3], set: {notifications.pager.after: 1s}}
  - {wait: 1s, host: h1, shell: "sql 'SELECT pg_switch_wal()'; eventually grep -sq archive_command $LAB/notifications.log"}
  - wait: 0s
    host: h2
    shell: |
      sql 'ALTER SYSTEM SET default_transaction_read_only = on'; sql 'SELECT pg_reload_conf()'
      eventually grep -q 'precondition.*postgres_writable' $LAB/h2/agent.log
  - {wait: 0s, host: h1, shell: "eventually grep -q default_transaction_read_only $LAB/notifications.log"}
  - wait: 0s
    host: h2
    shell: |
      sql 'ALTER SYSTEM RESET default_transaction_read_only'; sql 'SELECT pg_reload_conf()'
      eventually grep -q 'postgres_writable h2. is resolved' $LAB/notifications.log
      if grep RESOLVED $LAB/notifications.log; then false; fi
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0}
may_page: A script breaks archiving and the standby.
