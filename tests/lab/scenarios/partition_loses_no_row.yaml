about: >-
  The file names only the members. The primary is partitioned from the other hosts while clients keep writing to it. No acknowledged row is
  lost, and the old primary rejoins without an operator.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
steps:
  - {at: 2s, fault: partition, a: [h1], b: [h2, h3]}
  - {after: takeover, fault: heal}
  - {after: whole, host: h2, shell: "eventually members_are_healthy"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
