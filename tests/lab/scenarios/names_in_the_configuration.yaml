about: >-
  postgresql.conf sets synchronous_standby_names, as Patroni leaves it, but the group is async. Writes continue after a failover, after a
  switchover, and while all standbys are frozen.
start: {leader: h1}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
settings: {synchronous_standby_names: "*"}
steps:
  - {at: 1s, fault: kill_service, host: leader}
  - {after: takeover, host: h2, shell: "sleep 1"}
  - {after: whole, command: switchover main --reason x --yes}
  - {after: takeover, host: h2, shell: "sleep 1"}
  - {after: whole, fault: freeze_service, host: standby}
  - {at: 20s, fault: heal}
until: whole
expect: {outage_s_max: 5, writable_overlap_s_max: 0, all_streaming: true}
