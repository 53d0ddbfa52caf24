about: >-
  archive_command hangs on the primary, and an operator requests a switchover. It completes as soon as the standby has all data, without
  waiting for the archiver (sync).
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
settings: {archive_mode: "on", archive_command: "sleep 60; false"}
steps:
  - {at: 1s, host: h1, shell: "psql -c 'SELECT pg_switch_wal()'"}
  - {at: 3s, command: switchover main --reason x --yes}
until: takeover
expect: {outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: A script makes archiving hang.
