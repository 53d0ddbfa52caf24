about: The primary is partitioned from one standby, but both can reach the third host. There is at most one primary, and no flapping.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: partition, a: h1, b: h3}
  - {at: 12s, fault: heal}
until: 15s
expect: {writable_overlap_s_max: 0, leader_changes_max: 1, all_streaming: true}
