about: Only the coordinator's server on the primary's host is stopped cleanly. The group ends with one primary, without manual intervention.
start: {leader: h1, coordinator_leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: coordinator_down, host: leader}
until: 12s
expect: {outage_s_max: 10, writable_overlap_s_max: 0, leader_changes_max: 1, all_streaming: true}
