about: restore_command hangs on every member, as with an unresponsive file server, when the primary's Postgres is killed (sync).
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - at: 1s
    host: [h1, h2, h3]
    shell: |
      touch $LAB/silent
      echo "restore_command = 'while test -e $LAB/silent; do sleep 1; done; false'" >> $CONF
      psql -c "SELECT pg_reload_conf()"
  - {at: 4s, fault: kill_service, host: leader}
  - {after: takeover, host: h1, shell: "rm $LAB/silent"}
until: whole
expect: {outage_s_max: 8, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
