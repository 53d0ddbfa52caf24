about: >-
  The WAL senders hang just before a switchover (async), so the primary has to be stopped by force. No standby has its last commits. It
  takes the lease back, the switchover is refused, and no row is lost.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, restart_timeout: 60s}
steps:
  - at: 1s
    host: h1
    shell: |
      kill -STOP $(sql "SELECT pid FROM pg_stat_replication")
      refused quorate switchover main --yes
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
may_page: A script freezes the WAL senders.
