about: All of the coordinator's servers are stopped for 25 s. There is no outage, because failsafe mode extends the primary's lease.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: coordinator_down}
  - {at: 26s, fault: coordinator_up}
until: 35s
expect: {outage_s_max: 0.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
