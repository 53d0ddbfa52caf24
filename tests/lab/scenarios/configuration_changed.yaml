about: The configuration is edited on one host after another under a write load, once with a mistake. There is no failover and no outage.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: config_change, host: h1, set: {groups.main.max_lag: 8MiB}}
  - {at: 2s, fault: config_change, host: h1, set: {groups.main.lease.ttl: never}}
  - {at: 3s, fault: config_change, host: h2, set: {groups.main.max_lag: 8MiB}}
  - {at: 4s, fault: heal}
until: 6s
expect: {outage_s_max: 0.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
