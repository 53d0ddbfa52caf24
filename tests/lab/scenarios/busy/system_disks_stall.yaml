about: >-
  The disks of the coordinator and the agents stall for 8 s on all hosts, and writes go on. Then all disks stall, and the primary is kept.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, host: h1, shell: dirty 200}
  - {wait: 2s, phase: system disks, fault: disk_stall, host: all, disks: [state, coordinator]}
  - {wait: 8s, fault: heal}
  - {wait: 12s, phase: all disks, fault: disk_stall, host: all, disks: [data, state, coordinator]}
  - {wait: 8s, fault: heal}
  - {wait: 12s, host: all, shell: "! grep service.fencing $LAB/$QUORATE_NODE/agent.log"}
until: whole
expect:
  phases: {system disks: {outage_s_max: 3}, all disks: {outage_s_max: 10}}
  leader_changes: 0
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
