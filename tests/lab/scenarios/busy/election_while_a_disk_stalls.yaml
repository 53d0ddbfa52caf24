about: >-
  With a ttl of 2 s, the coordinator's leader is killed while the system disk of the group's leader stalls, and again while those of the
  voters stall. Neither election causes a failover.
busy: {}
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 3s, fault: disk_stall, host: h1, disks: [state, coordinator]}
  - {wait: 1s, fault: coordinator_leader_kill}
  - {wait: 8s, fault: heal}
  - {wait: 15s, fault: disk_stall, host: [h2, h3], disks: [state]}
  - {wait: 1s, fault: coordinator_leader_kill}
  - {wait: 8s, fault: heal}
  - {wait: 10s, host: h1, shell: "! grep lease.expired $LAB/h1/agent.log"}
until: whole
expect: {leader_changes: 0, outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
