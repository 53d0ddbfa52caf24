about: The master's host loses power. Clients wait for one replica (WAIT 1).
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
workload: {wait_for: 1}
steps:
  - {at: 1s, fault: host_down, host: leader}
  - {at: 7s, after: takeover, fault: heal}
until: 9s
expect: {outage_s_max: 8, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
