about: >-
  The only Redis of the active site crashes with a damaged append-only file. The other site has the data, but does not take over until the
  operator runs the command that `status` suggests.
engine: redis
hosts: {e1: {site: east}, w1: {site: west}}
links: [{between: [east, west], round_trip: 80ms}]
coordinator: {per_site: true}
start: {leader: e1}
settings: {appendonly: "yes"}
group: {sites: {first: east}, restart_timeout: 8s}
steps:
  - at: 1s
    host: e1
    shell: |
      redis SET order 1
      for file in $DATA/appendonlydir/*.incr.aof; do printf %4096s >> $file; done
      sleep 1
  - {wait: 0s, fault: kill_service, host: e1}
  - wait: 30s
    host: w1
    shell: |
      quorate status || true
      redis INFO replication | grep role:slave
      obey 'quorate recover*' --accept-data-loss
      eventually prints 1 redis GET order
until: 3s
expect: {writable_overlap_s_max: 0, leader_changes: 1}
