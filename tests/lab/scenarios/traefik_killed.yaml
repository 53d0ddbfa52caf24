about: The leader's Traefik is killed. Its agent releases the lease and restarts it.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: kill_service, host: leader}
until: 6s
expect: {outage_s_max: 1, vip_overlap_s_max: 0, leader_changes: 1}
