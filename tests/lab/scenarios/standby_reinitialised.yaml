about: A healthy standby is rebuilt by `reinit`. Clients keep writing, and no acknowledged row is lost (sync).
start: {leader: h1}
steps:
  - at: 1s
    host: h3
    shell: |
      touch $DATA/marker
      quorate reinit main h3 --yes
      test ! -e $DATA/marker
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
