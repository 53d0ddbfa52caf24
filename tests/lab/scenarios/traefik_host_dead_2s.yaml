about: The leader's host loses power, as in traefik_host_dead, but the lease lasts two seconds.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: host_down, host: leader}
until: 8s
expect: {outage_s_over_coordinator_max: 3, outage_s_max: 6, vip_overlap_s_max: 0, leader_changes: 1}
