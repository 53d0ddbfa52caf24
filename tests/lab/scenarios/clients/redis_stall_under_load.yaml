about: >-
  A Redis (sync) with 9,500 waiting clients and a running backup is suspended, and continues. The clients of its address see that before the
  stall is over, even if their replies are held, and those of its VIP when that is back. The backup succeeds. In a second stall the clients
  miss every FIN and the first resets, and are still woken.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group:
  vip: 192.0.2.100/24
  backups: {restic: {repositories: [/LAB/backups/repository], env_file: /LAB/restic.env}, schedules: []}
before:
  - host: [h1, h2, h3]
    shell: |
      install -d -m 777 $LAB/backups
      install -m 600 /dev/stdin $LAB/restic.env <<< RESTIC_PASSWORD=secret
      sed -i "s|/LAB/|$LAB/|" $QUORATE_CONFIG
steps:
  - at: 0s
    host: client
    shell: |
      open_idle address 192.0.2.11 6379 9400
      open_idle vip 192.0.2.100 6379 100
      for address in 192.0.2.11 192.0.2.100; do detach $LAB/$address.replies redis-cli -h $address -r -1 -i 0.02 INCR $address; done
  - wait: 0s
    host: h2
    shell: |
      quorate backup setup main
      redis CONFIG SET rdb-key-save-delay 4000000
      detach $LAB/backup.log quorate backup run main
      is_saving() { redis INFO persistence | grep -q rdb_bgsave_in_progress:1; }
      eventually is_saving
      redis CONFIG SET rdb-key-save-delay 0
  - {wait: 0s, phase: many clients, fault: partition, a: [h1], b: [h2, h3]}
  - {wait: 0s, fault: partition, a: [h2], b: [h3]}
  - wait: 0s
    host: h2
    shell: |
      eventually grep -H Error $LAB/192.0.2.11.replies
      for address in 192.0.2.11 192.0.2.100; do test $(grep -x '[0-9]*' $LAB/$address.replies | tail -1) -le $(redis GET $address); done
  - {wait: 0s, host: h1, shell: "eventually grep 'suspended main' $LAB/h1/watchdog.log; all_idle_ended service.suspended address"}
  - {wait: 0s, fault: heal}
  - after: whole
    host: h1
    shell: |
      all_idle_ended service.continued
      eventually grep -H Error $LAB/192.0.2.100.replies
      eventually prints succeeded job outcome
      job '[event["sentence"] for event in events]'
  - after: whole
    host: client
    shell: |
      open_idle address 192.0.2.11 6379 100
      open_idle vip 192.0.2.100 6379 100
      lose 6379 fin,rst
  - {wait: 0s, phase: clients miss the end, fault: partition, a: [h1], b: [h2, h3]}
  - {wait: 0s, fault: partition, a: [h2], b: [h3]}
  - {wait: 8s, fault: heal}
  - {wait: 0s, host: client, shell: "eventually has_continued 2; lose 6379 fin; all_idle_ended service.continued; lose 6379"}
  - {after: whole, host: h1, shell: was_only_suspended}
until: 2s
expect: {leader_changes: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
