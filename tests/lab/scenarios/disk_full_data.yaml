about: The primary's data disk is full. A standby that has free space takes over.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: disk_full, host: leader, of: data}
  - {at: 20s, fault: heal}
until: 25s
expect: {outage_s_max: 10, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
