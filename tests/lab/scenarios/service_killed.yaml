about: >-
  The primary's Postgres is killed. Its agent verifies that it is dead and releases the lease, so the standbys need not wait for the lease
  to expire.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: kill_service, host: leader}
until: 6s
expect: {outage_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true, told_off_s_max: 0.5}
