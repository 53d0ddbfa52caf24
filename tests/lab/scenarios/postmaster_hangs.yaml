about: >-
  The postmaster of the only standby hangs, while its WAL receiver and the open sessions keep working. It could never be promoted, so the
  agent restarts it.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
steps:
  - at: 1s
    host: h2
    shell: |
      postmaster=$(head -1 "$DATA/postmaster.pid")
      kill -STOP "$postmaster"
      eventually test ! -e "/proc/$postmaster"
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, leader_changes: 0}
may_page: A script freezes the standby's postmaster.
