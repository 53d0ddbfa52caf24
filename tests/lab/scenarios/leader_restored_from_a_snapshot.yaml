about: >-
  The leader's host dies, and its data directory is replaced by an older copy while the standbys' hosts are down too (sync). It takes its
  lease back but is not promoted. When the standbys are up, one of them takes over, and nothing is lost.
start: {leader: h1}
steps:
  - {at: 1s, host: h1, shell: "cd /; install -d -o $(stat -c %u $DATA) $LAB/old; $AS_POSTGRES pg_basebackup -D $LAB/old/data -c fast; sleep 3"}
  - {at: 1s, after: whole, fault: host_down, host: [h1, h2, h3]}
  - {at: 1s, fault: host_up, host: h3}
  - {at: 1s, host: h3, shell: "rm -r $LAB/h1/pg/data; mv $LAB/old/data $LAB/h1/pg/data"}
  - {at: 1s, fault: host_up, host: [h1, h2]}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
