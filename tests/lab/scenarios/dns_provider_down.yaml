about: >-
  The name server accepts connections but does not respond when Postgres is killed. The VIP still moves, and the DNS record is updated when
  the name server resumes.
start: {leader: h1, coordinator_leader: h2}
group:
  lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}
  follows_leader: {vip: 192.0.2.100/24, dns: bind}
steps:
  - {at: 500ms, fault: dns_down}
  - {at: 1s, fault: kill_service, host: leader}
  - {at: 5s, fault: dns_up}
until: 8s
expect: {outage_s_max: 2, vip_overlap_s_max: 0, dns_lag_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
