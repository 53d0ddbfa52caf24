about: >-
  While the only standby's host is down, the primary gets SIGTERM. A pool holds one idle connection, so the smart shutdown would never end.
  The agent finishes it, and writes resume without an operator. The standby then gets the same, and is not promoted meanwhile.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
steps:
  - {at: 1s, fault: host_down, host: h2}
  - {wait: 0s, host: h1, shell: "setsid bash -c 'sleep 300 | psql' < /dev/null &> /dev/null &"}
  - {wait: 9s, fault: end_service, host: h1}
  - {wait: 2s, fault: host_up, host: h2}
  - {after: whole, host: h2, shell: "setsid bash -c 'sleep 300 | psql' < /dev/null &> /dev/null &"}
  - {wait: 1s, fault: end_service, host: h2}
  - {wait: 1s, fault: kill_service, host: h1}
  - {after: whole, host: h2, shell: "eventually prints t psql -XAtc 'SELECT pg_is_in_recovery()'"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, leader_changes: 0}
