about: >-
  The primary's agent and watchdog are frozen, and the host is partitioned from the standbys, which take over. Clients can still reach it.
  No process of quorate can fence it, so only the kernel fence closes its port in time.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: freeze_agent, host: leader, watchdog: true}
  - {at: 1s, fault: partition, a: leader, b: standby}
  - {at: 9s, after: takeover, fault: heal}
until: 11s
expect: {fenced_after_s_max: 2.6, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
downtime_differs:
  longer: Only the frozen agent could have seen that the client still reached the old primary.
