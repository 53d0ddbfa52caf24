about: >-
  The primary's save at shutdown would outlast quorum.patience, which its last save did not predict. The switchover still reaches the
  chosen member, and no write is lost.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {quorum: {patience: 4s}, redis: {stop_timeout: 90s}}
steps:
  - at: 1s
    host: h1
    shell: |
      redis EVAL "for i = 1, 1000 do redis.call('SET', 'padding' .. i, i) end" 0
      redis CONFIG SET save '3600 1' rdb-key-save-delay 60000
      quorate switchover main --to h3 --yes
  - {after: whole, host: h3, shell: "redis ROLE | grep master"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
