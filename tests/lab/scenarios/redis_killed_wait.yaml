about: The master's Redis process is killed. Clients wait for one replica (WAIT 1). The VIP and a DNS record follow.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, follows_leader: {vip: 192.0.2.100/24, dns: bind}}
workload: {wait_for: 1}
steps:
  - {at: 1s, fault: kill_service, host: leader}
until: 6s
expect: {outage_s_max: 2, dns_lag_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
