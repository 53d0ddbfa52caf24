about: >-
  The primary's host reboots before another member could take over. It does not accept writes again until it has reacquired the lease.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: host_down, host: leader}
  - {at: 1.5s, fault: heal}
until: 10s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes_max: 1, all_streaming: true}
