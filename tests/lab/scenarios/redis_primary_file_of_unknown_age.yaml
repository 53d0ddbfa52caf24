about: >-
  The primary's host returns with an append-only file that matches no recorded position, while both replicas lag by more than `max_lag`.
  The file could be an old backup, so no member is promoted until the operator chooses one. The advice names a replica, whose loss is
  known, and points out the last primary.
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
  - {at: 0s, fault: host_down, host: h1}
  - {at: 0s, host: h2, shell: "rm $(find $LAB/h1 -name quorate.dates)"}
  - {at: 0s, fault: host_up, host: h1}
  - wait: 25s
    host: h1
    shell: |
      redis INFO replication | grep role:slave
      eventually advises 'quorate failover main --to h[23]'
      status "verdict['step']['words']" | grep -w h1
      quorate failover main --to h1 --yes --accept-data-loss
      eventually prints 20000 redis LLEN orders
until: 3s
expect: {writable_overlap_s_max: 0, leader_changes: 0}
