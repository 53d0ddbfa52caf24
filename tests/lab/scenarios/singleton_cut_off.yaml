about: >-
  A service runs on the leader only, and that host is partitioned from all others. The service is killed at the deadline, before it starts
  on another member.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24, service: {runs: leader}}
steps:
  - {at: 1s, fault: partition, a: leader, b: [standby, h3, client]}
  - {at: 7s, after: takeover, fault: heal}
until: 10s
expect: {outage_s_max: 6, vip_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
