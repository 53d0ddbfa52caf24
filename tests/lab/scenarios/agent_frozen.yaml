about: >-
  The primary's agent is frozen for 25 s. The watchdog fences at the deadline, and another member takes over after takeover_wait. When the
  agent resumes, it finds its lease expired and follows the new leader.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: freeze_agent, host: leader}
  - {at: 26s, after: takeover, fault: heal}
until: 35s
expect:
  {new_primary_after_s_max: 4.35, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
