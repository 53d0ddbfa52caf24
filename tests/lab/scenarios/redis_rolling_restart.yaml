about: >-
  restart --all under 500 kB/s of writes, with saves so slow that each replica needs a full synchronisation. Whenever a server stops, the
  other replica's link is up. The former primary is restarted too.
engine: redis
start: {leader: h1, coordinator_leader: h3}
settings: {save: 3600 1, rdb-key-save-delay: 3000}
group: {vip: 192.0.2.100/24}
steps:
  - at: 1s
    host: h1
    shell: |
      redis EVAL "for i = 1, 1000 do redis.call('SET', 'padding' .. i, i) end" 0
      redis INFO server | grep run_id > "$LAB/run_id"
      setsid redis-cli -s "$SOCKET" -r 1500 -i 0.02 SET load "$(printf %10000s)" &> /dev/null < /dev/null &
      setsid quorate restart main --all --yes &> "$LAB/restart.log" < /dev/null &
  - wait: 0s
    host: h3
    shell: |
      eventually grep -q 'requested shutdown' "$DATA.quorate.log"
      redis-cli -h 192.0.2.12 INFO replication | grep master_link_status:up
  - {wait: 0s, host: h1, shell: "eventually grep '^done' $LAB/restart.log; redis INFO server | grep run_id | grep -v -f $LAB/run_id"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
