about: The leader's agent and watchdog are killed and not restarted, while Traefik keeps running. The VIP expires on that host by itself.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: kill_watchdog, host: leader, stay: dead}
  - {at: 1s, fault: kill_agent, host: leader, stay: dead}
until: 9s
expect: {vip_overlap_s_max: 0, leader_changes: 1}
downtime_differs:
  longer: The service is observed through its agent, which is dead, and it serves until its VIP expires.
