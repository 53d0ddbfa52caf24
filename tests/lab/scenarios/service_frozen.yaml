about: >-
  All processes of the primary's Postgres are frozen, but its agent is not. The agent detects this and kills Postgres. The host remains
  reachable for clients throughout.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: freeze_service, host: leader}
  - {at: 9s, after: takeover, fault: heal}
until: 12s
expect: {outage_s_max: 8, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
