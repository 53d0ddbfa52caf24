about: >-
  The primary receives packets from the other hosts but cannot send to them, and clients reach both sides. The result is the same as in a
  full partition.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: one_way, from: leader, to: standby}
  - {at: 8s, after: takeover, fault: heal}
until: 11s
expect: {fenced_after_s_max: 2.6, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
