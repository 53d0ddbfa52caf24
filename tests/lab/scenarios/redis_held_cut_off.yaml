about: >-
  With default settings, the primary is partitioned from the other hosts, but clients reach both sides. They send no WAIT, and no
  acknowledged write is lost.
engine: redis
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, host: h2, shell: "eventually eval 'quorate status --details | grep \"sync (sync set: h\"'"}
  - {wait: 1s, fault: partition, a: leader, b: standby}
  - {wait: 8s, after: takeover, fault: heal}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, outage_s_max: 7.5, leader_changes: 1, all_streaming: true}
