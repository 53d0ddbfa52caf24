about: >-
  The host of a standby loses power, and it also ran the coordinator's leader. The primary keeps its lease through failsafe acknowledgements
  from the remaining standby.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: host_down, host: coordinator_leader}
  - {at: 9s, fault: heal}
until: 11s
expect: {outage_s_max: 0.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
