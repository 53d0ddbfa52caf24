about: >-
  The data disk of a Redis primary with an append-only file hangs, and the server is then killed. A replica takes over at once, although
  a configuration file is on that disk.
busy: {}
engine: redis
start: {leader: h1, coordinator_leader: h2}
steps:
  - at: 1s
    host: h1
    shell: |
      redis CONFIG SET appendonly yes appendfsync always
      redis INFO | grep -Po '^process_id:\K\d+' >$LAB/pid
      echo 'appendfsync always' >$DATA/local.conf
      sync $DATA/local.conf
      sed -i "1i include $DATA/local.conf" $CONF
  - {wait: 5s, phase: hang, fault: disk_stall, host: h1, disks: [data]}
  - {wait: 1s, host: h1, shell: "dd if=$DATA/local.conf iflag=nocache count=0; kill -KILL $(cat $LAB/pid)"}
  - {after: takeover, host: h2, shell: grep service.fenced $LAB/h1/agent.log}
  - {wait: 5s, phase: rejoin, fault: heal}
until: whole
expect: {phases: {hang: {outage_s_max: 10}}, leader_changes: 1, writable_overlap_s_max: 0}
