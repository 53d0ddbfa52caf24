about: >-
  An operator requests a switchover to the standby that is not synchronous. The sync set is changed first, and then the leader (sync).
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h1, shell: "quorate switchover main --to h3 --reason x --yes"}
  - {after: takeover, host: h3, shell: "test $(psql -XAtc 'SELECT pg_is_in_recovery()') = f"}
until: whole
expect: {outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
