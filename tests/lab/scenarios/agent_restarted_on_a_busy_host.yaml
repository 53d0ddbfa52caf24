about: The primary's agent is killed while busy loops saturate its host. The new agent renews the lease in time, so there is no failover.
start: {leader: h1, coordinator_leader: h2}
group: {vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: cpu_hog, host: leader, per_core: 2}
  - {at: 4s, fault: kill_agent, host: leader}
until: 20s
expect: {outage_s_max: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
