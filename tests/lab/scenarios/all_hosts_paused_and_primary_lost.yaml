about: >-
  All hosts are paused for 15 s, and the primary's host dies just afterwards. The new leader's notification, the history and `uptime` count
  the whole pause, although delayed reports of the old primary arrive after it.
start: {leader: h1, coordinator_leader: h2}
steps:
  - {wait: 3s, fault: freeze_host, host: [h1, h2, h3]}
  - {wait: 14s, fault: kill_service, host: h1}
  - {wait: 1s, fault: heal}
  - {wait: 100ms, fault: host_down, host: h1}
  - {after: takeover, host: leader, shell: "eventually grep -E 'leader after (1[5-9]|[2-9][0-9])[.][0-9] s' \"$LAB/$QUORATE_NODE/agent.log\""}
until: 1s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
