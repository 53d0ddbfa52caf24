about: >-
  The leader's agent is killed, which clients do not notice. Then its backend dies and returns. Leadership moves back to the preferred
  member once that has been healthy for two seconds.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group:
  lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}
  vip: 192.0.2.100/24
  service: {preempt: true, preempt_after: 2s}
steps:
  - {at: 1s, fault: kill_agent, host: leader}
  - {at: 4s, fault: kill_backend, host: leader}
  - {at: 6s, fault: heal}
until: 12s
expect: {outage_s_max: 2, vip_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
