about: >-
  The primary is partitioned from the other hosts but not from clients, so it diverges. When it returns, its agent crashes at the end of the
  rewind. The restarted agent completes the rejoin.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: partition, a: h1, b: [h2, h3]}
  - {at: 6s, after: takeover, fault: heal}
  - {at: 6s, fault: kill_agent_during, host: h1, during: RejoinService/settings}
until: 20s
expect: {crashes_min: 1, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
