about: The primary's data disk hangs for 30 s. A standby takes over after 10 s, and the old primary accepts no write when its disk returns.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 5s, phase: hang, fault: disk_stall, host: h1, disks: [data]}
  - {wait: 30s, after: takeover, phase: rejoin, fault: heal}
until: whole
expect: {phases: {hang: {outage_s_max: 20}}, told_off_s_max: 2, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
