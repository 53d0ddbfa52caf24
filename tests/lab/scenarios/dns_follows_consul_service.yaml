about: The primary's Postgres is killed. Clients find the new primary through a service in Consul's DNS interface.
coordinator: {type: consul}  # its DNS interface
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, follows_leader: {consul_service: main}}
steps:
  - {at: 1s, fault: kill_service, host: leader}
until: 6s
expect: {dns_lag_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
