about: >-
  An operator's PAUSE outlasts a switchover. A long transaction delays one for `patience`. An agent that dies during its pause, with or
  without a restart, does not leave PgBouncer paused.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group:
  follows_leader:
    - pgbouncer:
        consoles: ["192.0.2.13:6432"]
        password_file: /LAB/pgbouncer.password
        databases: [postgres]
        prepared: /LAB/pgbouncer/leader-{node}.ini
before:
  - {host: [h1, h2, h3], shell: follow_pgbouncer}
  - {host: h3, shell: start_pgbouncer}
steps:
  - {at: 1s, host: h3, shell: "eventually through_pgbouncer sql 'SELECT 1'; console 'PAUSE postgres'"}
  - {wait: 0s, host: h3, shell: quorate switchover main --yes}
  - {wait: 12s, after: whole, host: h3, shell: "is_paused; quorate status | grep 'an operator has paused postgres'; console 'RESUME postgres'"}
  - wait: 0s
    phase: long transaction
    host: h3
    shell: |
      start_pgbench
      through_pgbouncer sql 'SELECT pg_sleep(600)' > $LAB/long.log 2>&1 &
      eventually prints 1 through_pgbouncer sql "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
      quorate switchover main --yes
      if wait $!; then exit 1; fi
      stop_pgbench
  - &pause
    after: whole
    wait: 1s
    host: leader
    shell: |
      through_pgbouncer setsid psql -c 'SELECT pg_sleep(600)' > /dev/null 2>&1 < /dev/null &
      eventually prints 1 sql "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
      setsid quorate switchover main --yes > /dev/null 2>&1 < /dev/null &
      until is_paused; do test $SECONDS -lt 30; done
  - {wait: 0s, phase: agent dies, fault: kill_agent, host: leader, stay: dead}
  - {after: takeover, host: h3, shell: &served "prints f through_pgbouncer sql 'SELECT pg_is_in_recovery()'"}
  - {wait: 0s, fault: heal}
  - *pause
  - {wait: 0s, phase: agent restarts, fault: kill_agent, host: leader}
  - {wait: 8s, after: whole, host: h3, shell: *served}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0}
