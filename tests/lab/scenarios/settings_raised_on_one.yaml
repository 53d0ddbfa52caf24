about: >-
  max_connections is raised on one member, which then becomes the primary. The other member has a lower value, but still follows it and
  later takes over (sync).
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h2, shell: "echo 'max_connections = 300' >> $CONF; kill -INT $(head -1 $DATA/postmaster.pid)"}
  - {at: 5s, after: whole, command: switchover main --to h2 --reason more --yes}
  - {after: takeover, host: h1, shell: "until test $(psql -XAtc 'SHOW max_connections') = 300; do sleep 0.2; done"}
  - {after: whole, fault: kill_service, host: leader}
  - {after: takeover, host: h1, shell: "test $(psql -XAtc 'SELECT pg_is_in_recovery()') = f"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
