about: The leader's Postgres is killed while the group is paused. There is no failover, and one critical alert fires.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h2, shell: "quorate pause main --reason 'storage work'"}
  - {at: 2s, fault: kill_service, host: h1}
  - {after: alert, host: h3, shell: "quorate resume main"}
until: takeover
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, critical_alerts: [QuorateNoWrites]}
