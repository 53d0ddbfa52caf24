about: The primary's host has one volume for the database, the agent and the coordinator, and it hangs for 30 s.
busy: {}
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 5s, phase: hang, fault: disk_stall, host: h1, disks: [data, state, coordinator]}
  - {wait: 30s, after: takeover, phase: rejoin, fault: heal}
until: whole
expect: {phases: {hang: {outage_s_max: 20}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
