about: All hosts are paused for 10 s. The primary continues, and the history and `uptime` count the whole pause.
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 3s, fault: freeze_host, host: [h1, h2, h3]}
  - {wait: 10s, fault: heal}
  - {after: whole, host: h2, shell: "eventually recorded back True; quorate history main"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
