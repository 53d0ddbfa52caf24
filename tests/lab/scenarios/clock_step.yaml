about: >-
  The wall clock of the primary's agent jumps one hour ahead and then one hour back. Then all hosts' clocks jump. There is no failover and
  no outage.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: clock_step, host: leader, by: +1h}
  - {at: 3s, fault: clock_step, host: leader, by: -1h}
  - {at: 5s, fault: clock_step, host: [h1, h2, h3], by: +1h}
until: 8s
expect: {outage_s_max: 0.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
