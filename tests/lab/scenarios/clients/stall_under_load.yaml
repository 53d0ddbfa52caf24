about: >-
  A primary with 2,000 waiting clients and a running backup is suspended, and continues. The clients of its address see that before the
  stall is over, and those of its VIP when that is back. The backup succeeds. In a second stall the clients miss every FIN and the first
  resets, and are still woken.
start: {leader: h1, coordinator_leader: h2}
backups: true
settings: {max_connections: 2100}
group: {vip: 192.0.2.100/24}
steps:
  - at: 0s
    host: client
    shell: |
      open_idle address 192.0.2.11 5432 1900
      open_idle vip 192.0.2.100 5432 100
  - wait: 0s
    host: h1
    shell: |
      quorate backup setup main
      detach $LAB/backup.log quorate backup run main --type full
      until prints 1 sql "SELECT 1 FROM pg_stat_activity WHERE application_name = 'pgBackRest [backup]'"; do sleep 0.02; done
      pgrep -f '[p]gbackrest .*--type=full' | tee $LAB/backup.pids | xargs kill -STOP
  - {wait: 0s, phase: many clients, fault: partition, a: [h1], b: [h2, h3]}
  - {wait: 0s, fault: partition, a: [h2], b: [h3]}
  - {wait: 0s, host: h1, shell: "eventually grep 'suspended main' $LAB/h1/watchdog.log; all_idle_ended service.suspended address"}
  - {wait: 0s, fault: heal}
  - after: whole
    host: h1
    shell: |
      all_idle_ended service.continued
      xargs kill -CONT < $LAB/backup.pids
      eventually prints succeeded job outcome
      job '[event["sentence"] for event in events]'
  - after: whole
    host: client
    shell: |
      open_idle address 192.0.2.11 5432 100
      open_idle vip 192.0.2.100 5432 100
      lose 5432 fin,rst
  - {wait: 0s, phase: clients miss the end, fault: partition, a: [h1], b: [h2, h3]}
  - {wait: 0s, fault: partition, a: [h2], b: [h3]}
  - {wait: 8s, fault: heal}
  - {wait: 0s, host: client, shell: "eventually has_continued 2; lose 5432 fin; all_idle_ended service.continued; lose 5432"}
  - {after: whole, host: h1, shell: was_only_suspended}
until: 2s
expect: {leader_changes: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
