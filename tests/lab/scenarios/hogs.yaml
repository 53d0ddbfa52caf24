about: The primary's host runs two busy loops per core, with 90 % of its memory in use. Nothing has failed, so there is no failover.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: cpu_hog, host: leader}
  - {at: 1s, fault: memory_hog, host: leader, share: 90%}
until: 9s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
