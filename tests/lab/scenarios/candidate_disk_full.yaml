about: >-
  Only one standby has free disk space when the primary's Postgres is killed. A lease holder that cannot accept writes must release the
  lease to a member that can.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: disk_full, host: [h1, h2], of: data}
  - {at: 2s, fault: kill_service, host: leader}
until: 30s
expect: {outage_s_max: 15, writable_overlap_s_max: 0}
