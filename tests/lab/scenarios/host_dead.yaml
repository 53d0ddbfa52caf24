about: >-
  The primary's host loses power, and the coordinator's leader is on another host. The others wait for the lease to expire, and elect a new
  leader.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: host_down, host: leader}
  - {at: 7s, after: takeover, fault: heal}
until: 9s
expect: {outage_s_max: 8, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true, told_off_s_max: 0.5}
