about: >-
  The coordinator is down, and the primary is partitioned from the other hosts but not from its clients. It gets no more failsafe
  acknowledgements, so it is fenced at its deadline.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: coordinator_down}
  - {at: 5s, fault: partition, a: leader, b: standby}
  - {at: 10s, fault: heal}
until: 13s
expect: {fenced_after_s_max: 2.6, writable_overlap_s_max: 0, leader_changes_max: 1, all_streaming: true}
