about: >-
  A standby is away during a switchover, and later the primary is away after a failover. Each misses 50 MB of WAL and several
  checkpoints, and catches up without a base backup.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, host: [h2, h3], shell: "stat -c '%i %w' $DATA/base > $LAB/$QUORATE_NODE.before"}
  - {wait: 30s, fault: host_down, host: h3}
  - {wait: 5s, host: h1, shell: &write "for _ in 1 2; do dirty 25; sql CHECKPOINT; done"}
  - {wait: 1s, host: h2, shell: sql CHECKPOINT}
  - {wait: 1s, host: h1, shell: quorate switchover main --to h2 --yes}
  - {wait: 1s, host: h2, shell: *write}
  - {wait: 1s, phase: standby returns, fault: host_up, host: h3}
  - {after: whole, host: h3, shell: &same_data "stat -c '%i %w' $DATA/base | cmp - $LAB/$QUORATE_NODE.before"}
  - {wait: 2s, phase: primary dies, fault: host_down, host: h2}
  - {wait: 12s, after: takeover, host: leader, shell: *write}
  - {wait: 1s, phase: primary returns, fault: host_up, host: h2}
  - {after: whole, host: h2, shell: *same_data}
until: whole
expect: {leader_changes: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
