about: >-
  The master is partitioned from the other hosts, but clients reach both sides. Clients do not use WAIT, so writes that only the old master
  accepted are lost.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: partition, a: leader, b: standby}
  - {at: 7s, after: takeover, fault: heal}
until: 9s
expect: {writable_overlap_s_max: 0, fenced_after_s_max: 2.5, leader_changes: 1, all_streaming: true}
