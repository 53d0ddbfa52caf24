about: >-
  The primary's data disk hangs, and its postmaster is then killed. A standby takes over at once, although pg_control cannot be read.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 5s, phase: hang, fault: disk_stall, host: h1, disks: [data]}
  - {wait: 1s, host: h1, shell: "dd if=$DATA/global/pg_control iflag=nocache count=0; kill -KILL $(head -1 $DATA/postmaster.pid)"}
  - {after: takeover, host: h2, shell: grep service.fenced $LAB/h1/agent.log}
  - {wait: 5s, phase: rejoin, fault: heal}
until: whole
expect: {phases: {hang: {outage_s_max: 10}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
