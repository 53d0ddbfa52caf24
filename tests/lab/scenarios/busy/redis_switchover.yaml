about: >-
  A switchover of Redis with 1 GB under load. The command warns of the small backlog, and the other replica continues without a full
  synchronisation. With the suggested backlog and enough time to save, so does the old primary.
busy: {}
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {quorum: {patience: 90s}, redis: {stop_timeout: 90s}}
steps:
  - {at: 1s, host: h1, shell: fill 900}
  - {wait: 25s, after: whole, host: h1, shell: "eventually replicas_have_all; quorate status | grep 'warning.*repl-backlog-size'"}
  - {wait: 0s, phase: default backlog, host: h1, shell: quorate switchover main --to h2 --yes}
  - {after: whole, host: h2, shell: "eventually replicas_have_all; redis INFO stats | grep ^sync_; redis INFO stats | grep sync_full:[01]"}
  - {wait: 0s, host: all, shell: "redis CONFIG SET repl-backlog-size 256mb; redis CONFIG REWRITE; redis CONFIG RESETSTAT"}
  - {wait: 5s, phase: large backlog, host: h2, shell: quorate switchover main --to h3 --yes}
  - {after: whole, host: h3, shell: "eventually replicas_have_all; redis INFO stats | grep ^sync_; redis INFO stats | grep sync_full:0"}
until: whole
expect: {leader_changes: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
