about: >-
  The primary crashes with a damaged append-only file while both replicas lag by more than `max_lag`. It releases the lease, and no replica
  is promoted until the operator accepts the loss.
engine: redis
start: {leader: h1, coordinator_leader: h2}
settings: {appendonly: "yes"}
group: {restart_timeout: 8s, max_lag: 64KiB}
steps:
  - at: 0s
    host: h1
    shell: |
      redis ACL SETUSER default -psync -sync
      redis CLIENT KILL TYPE replica
      redis RPUSH orders $(seq 20000)
      sleep 3  # a lease renewal records the position
      for file in $DATA/appendonlydir/*.incr.aof; do printf %4096s >> $file; done
  - {at: 0s, fault: kill_service, host: h1}
  - at: 0s
    host: h2
    shell: |
      eventually advises 'quorate failover main --to h[23]'
      refused $ADVICE --yes
      obey "$ADVICE" --accept-data-loss
      eventually recorded failover "entry['lost_bytes'] > 65536"
until: 3s
expect: {writable_overlap_s_max: 0, leader_changes: 1}
