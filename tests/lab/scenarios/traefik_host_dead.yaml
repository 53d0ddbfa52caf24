about: The leader's host loses power. The lease lasts half a second.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {lease: {ttl: 500ms, renew: 150ms, fence_budget: 100ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: host_down, host: leader}
until: 6s
expect: {outage_over_coordinator_s_max: 1.5, outage_s_max: 4, vip_overlap_s_max: 0, leader_changes: 1}
