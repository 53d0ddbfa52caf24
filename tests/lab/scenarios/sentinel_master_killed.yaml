about: The Redis master is killed, and Sentinel fails over. The VIP moves to the new master.
engine: sentinel
start: {leader: h1, coordinator_leader: h2}
group: {vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: kill_service, host: leader}
until: 10s
expect: {vip_lag_s_max: 2, vip_overlap_s_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
