about: >-
  The primary is partitioned from the other hosts, but clients reach both sides, so they would see a split brain and write to both
  primaries. There is no VIP and no synchronous replication, so only the lease prevents that.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: partition, a: leader, b: standby}
  - {at: 7s, after: takeover, fault: heal}
until: 9s
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
