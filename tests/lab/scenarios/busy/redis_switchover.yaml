about: >-
  Switchovers of Redis with 300 MB under load, with default settings. No member restarts or needs a full synchronisation.
busy: {}
engine: redis
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, host: h1, shell: fill 300}
  - {after: whole, host: h1, shell: eventually replicas_have_all}
  - {wait: 0s, host: all, shell: redis CONFIG RESETSTAT}
  - {wait: 2s, phase: first, host: h1, shell: quorate switchover main --to h2 --yes}
  - {after: whole, host: h2, shell: "eventually replicas_have_all; redis INFO stats | grep sync_full:0"}
  - {wait: 2s, phase: second, host: h2, shell: quorate switchover main --to h3 --yes}
  - {after: whole, host: h3, shell: "eventually replicas_have_all; redis INFO stats | grep sync_full:0"}
until: whole
expect: {outage_s_max: 1, leader_changes: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
