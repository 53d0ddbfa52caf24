about: The leader's host is lost during a pause, and the operator recovers the group without it. No acknowledged row is lost (sync).
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 0s, host: h2, shell: "quorate pause main --reason firmware --yes"}
  - {at: 0s, fault: host_down, host: h1}
  - at: 10s
    host: h2
    shell: |
      refused quorate recover main --to h2 --assume-down h1 --yes --accept-data-loss  # h1 has not yet been unreachable for a minute
      refused quorate recover main --to h2 --yes --accept-data-loss
  - at: 30s
    host: h2
    shell: |
      obey 'quorate recover main --to h2 --assume-down h1' --accept-data-loss
      prints False status paused
  - {at: 30s, fault: host_up, host: h1}
  - {at: 30s, host: h2, shell: "eventually rebuild_until_healthy"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
