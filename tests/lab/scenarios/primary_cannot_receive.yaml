about: >-
  The primary can send to the other hosts but receives nothing from them, and clients reach both sides. Some of its lease renewals may be
  committed, but the responses are lost. It fences itself at its own deadline, and the others wait longer than that.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: one_way, from: standby, to: leader}
  - {at: 8s, after: takeover, fault: heal}
until: 11s
expect: {fenced_after_s_max: 2.6, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
