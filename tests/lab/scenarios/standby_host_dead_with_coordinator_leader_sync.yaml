about: >-
  The host of the synchronous standby loses power, and it also ran the coordinator's leader. Commits wait until that standby is removed from
  the sync set. That happens after sync_timeout (here 3 s), not after Postgres' own timeout of a minute, and only once the coordinator
  accepts writes again. So the outage is slightly more than the longer of sync_timeout and the coordinator's election, and never their sum.
start: {leader: h1, coordinator_leader: h2}
group: {sync_timeout: 3s, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: host_down, host: coordinator_leader}
  - {at: 10s, fault: heal}
until: 12s
expect: {outage_s_max: 4.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
