about: >-
  Two members with min-replicas-to-write 1, whose saves and copies are as slow as with a few hundred MB. A switchover needs neither, and
  h2 stays the leader. status does not call a failover ready, because no replica would remain.
engine: redis
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
settings:
  {appendonly: "yes", min-replicas-to-write: 1, save: 3600 1, repl-diskless-sync-delay: 5, rdb-key-save-delay: 4000, key-load-delay: 3000}
group: {vip: 192.0.2.100/24}
steps:
  - at: 1s
    host: h1
    shell: |
      redis EVAL "for i = 1, 1000 do redis.call('SET', 'padding' .. i, i) end" 0
      eventually prints True status "'1 more standby' in readiness['sentence'] and not readiness['is_ready']"
      quorate switchover main --to h2 --yes
  - {after: whole, host: h2, shell: "redis INFO stats | grep sync_full:0; eventually recorded switchover 'entry[\"lost_bytes\"] == 0'"}
until: whole
expect: {outage_s_max: 1.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
