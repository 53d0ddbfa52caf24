about: The primary is partitioned from the other hosts for 3 s and reconnected for 2 s, four times. There is no split brain.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: partition, a: h1, b: [h2, h3]}
  - {at: 4s, fault: heal}
  - {at: 6s, fault: partition, a: h1, b: [h2, h3]}
  - {at: 9s, fault: heal}
  - {at: 11s, fault: partition, a: h1, b: [h2, h3]}
  - {at: 14s, fault: heal}
  - {at: 16s, fault: partition, a: h1, b: [h2, h3]}
  - {at: 19s, fault: heal}
until: 22s
expect: {writable_overlap_s_max: 0, all_streaming: true}
