about: >-
  The primary's host loses power, and it also ran the coordinator's leader. The failover has to wait for the coordinator's election, which
  is measured in the same run.
start: {leader: h1, coordinator_leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: host_down, host: leader}
  - {at: 9s, after: takeover, fault: heal}
until: 12s
expect: {outage_over_coordinator_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
