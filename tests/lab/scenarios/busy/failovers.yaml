about: The downtime of a switchover, a killed backend, a crash and a dead host, each with 300 MB of dirty pages.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, host: leader, shell: dirty 300}
  - {wait: 2s, phase: switchover, host: leader, shell: quorate switchover main --to h3 --yes}
  - {after: whole, phase: load 1, host: leader, shell: dirty 300}
  - {wait: 2s, phase: backend killed, host: leader, shell: kill_one_backend}
  - {wait: 3s, after: whole, phase: load 2, host: leader, shell: dirty 300}
  - {wait: 2s, phase: crash, fault: kill_service, host: leader}
  - {after: whole, phase: load 3, host: leader, shell: dirty 300}
  - {wait: 2s, phase: host down, fault: host_down, host: leader}
  - {after: takeover, phase: host up, fault: heal}
  - {after: whole, host: leader, shell: quorate history main}
until: whole
expect: {leader_changes: 4, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
