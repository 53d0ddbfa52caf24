about: >-
  The agents adopt a running primary that has synchronous_standby_names in its postgresql.conf (async). It is not restarted, so it keeps its
  unlogged rows.
start: {leader: h1}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
settings: {synchronous_standby_names: "*"}
before:
  - host: h1
    shell: |
      rm $DATA/standby.signal
      $AS_POSTGRES pg_ctl -D $DATA -o "-c config_file=$CONF -c synchronous_standby_names=" -l $DATA.by_hand.log -w start
      psql -c "CREATE UNLOGGED TABLE fleeting AS SELECT generate_series(1, 1000)"
      head -1 $DATA/postmaster.pid > $LAB/started_by_hand
steps:
  - at: 1s
    host: leader
    shell: |
      test $(psql -XAtc 'SELECT count(*) FROM fleeting') = 1000
      diff <(head -1 $DATA/postmaster.pid) $LAB/started_by_hand
      test -e $DATA/standby.signal
  - {after: whole, fault: kill_service, host: leader}
until: takeover
expect: {outage_s_max: 5, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
