about: >-
  An operator pauses the group and restarts the leader's Postgres manually. It accepts writes again and keeps its unlogged rows. After the
  pause, it is sealed again and failover works.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h1, shell: "psql -c 'CREATE UNLOGGED TABLE fleeting AS SELECT generate_series(1, 1000)'; quorate pause main --reason x"}
  - {at: 2s, host: h1, shell: "$AS_POSTGRES pg_ctl -D $DATA -w restart > /dev/null"}
  - {at: 6s, host: h1, shell: "test $(psql -XAtc 'SELECT count(*) FROM fleeting') = 1000; test ! -e $DATA/standby.signal"}
  - {at: 7s, host: h1, shell: "quorate resume main; test -e $DATA/standby.signal"}
  - {after: whole, fault: kill_service, host: leader}
until: takeover
expect: {outage_s_max: 5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
