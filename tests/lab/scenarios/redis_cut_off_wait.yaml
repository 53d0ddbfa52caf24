about: >-
  The master is partitioned from the other hosts, but clients reach both sides. Clients wait for one replica (WAIT 1), so no acknowledged
  write is lost.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
workload: {wait_for: 1}
steps:
  - {at: 1s, fault: partition, a: leader, b: standby}
  - {at: 7s, after: takeover, fault: heal}
until: 9s
downtime_differs:
  shorter: The group is async, and its master accepts every write until its deadline. Only the client knows that it needs WAIT.
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, fenced_after_s_max: 2.5, leader_changes: 1, all_streaming: true}
