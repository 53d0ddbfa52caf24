about: >-
  During the checkpoint of a switchover, the other standby streams from the successor. First the successor crashes, and the primary keeps
  serving. In a second switchover the primary crashes. No row is lost.
start: {leader: h1, coordinator_leader: h3}
steps:
  - at: 1s
    host: h1
    shell: |
      sql "SELECT pg_postmaster_start_time()" > $LAB/started
      sql "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'" > $LAB/checkpointer
      kill -STOP $(< $LAB/checkpointer)
      setsid quorate switchover main --to h2 --yes < /dev/null &> $LAB/switchover &
  - at: 1s
    host: h2
    shell: |
      eventually prints quorate/h3 sql "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'"
      prints quorate_h1,quorate_h3 sql "SELECT string_agg(slot_name, ',' ORDER BY slot_name) FROM pg_replication_slots WHERE NOT temporary"
      eventually prints "['', '', '']" status "[member['problem'] for member in members]"
  - {at: 1s, fault: kill_service, host: h2}
  - at: 1s
    host: h1
    shell: |
      eventually grep refused $LAB/switchover
      kill -CONT $(< $LAB/checkpointer)
  - wait: 3s
    after: whole
    host: h1
    shell: |
      prints "$(< $LAB/started)" sql "SELECT pg_postmaster_start_time()"
      kill -STOP $(< $LAB/checkpointer)
      setsid quorate switchover main --to h2 --yes < /dev/null &> $LAB/switchover &
  - {at: 1s, host: h2, shell: "eventually prints quorate/h3 sql 'SELECT application_name FROM pg_stat_replication'"}
  - {at: 1s, fault: kill_service, host: h1}
  - {after: takeover, host: h2, shell: "true"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
