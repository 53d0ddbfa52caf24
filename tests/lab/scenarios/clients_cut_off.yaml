about: Clients are partitioned from the primary, but the other hosts are not. There is no failover, because the primary is healthy.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: partition, a: leader, b: client}
  - {at: 8s, fault: heal}
until: 10s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
downtime_differs:
  shorter: Only the client is partitioned, which no agent can see.
