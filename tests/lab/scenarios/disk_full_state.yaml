about: The disk with the state directory of the primary's agent is full. The agent keeps running with the state that it has in memory.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: disk_full, host: leader, of: state}
  - {at: 8s, fault: heal}
until: 10s
expect: {outage_s_max: 0.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
