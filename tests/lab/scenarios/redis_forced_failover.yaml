about: >-
  The primary's host dies, and both replicas lag and have `nofailover`. The operator forces a failover. The former primary returns
  read-only with the data that only it has, and is rebuilt by `reinit`.
engine: redis
start: {leader: h1, coordinator_leader: h2}
settings: {appendonly: "yes"}
group:
  members: {h2: {nofailover: true}, h3: {nofailover: true}}
  lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}
steps:
  - at: 0s
    host: h1
    shell: |
      redis RPUSH orders 1 2 3
      eventually prints 3 redis-cli -h 192.0.2.12 LLEN orders
      eventually prints 3 redis-cli -h 192.0.2.13 LLEN orders
      redis ACL SETUSER default -psync -sync
      redis CLIENT KILL TYPE replica
      redis RPUSH orders $(seq 4 100)
      sleep 3  # a lease renewal records the position, from which the loss is estimated
  - {at: 0s, fault: host_down, host: h1}
  - at: 0s
    host: h2
    shell: |
      eventually advises 'quorate failover main --to h[23]'
      refused $ADVICE --yes
      obey "$ADVICE" --accept-data-loss
      eventually recorded failover "entry['lost_bytes'] > 0 and 'root@h2' in entry['sentence'] and 'drill' in entry['sentence']"
  - {at: 0s, host: leader, shell: "prints 4 redis RPUSH orders 0"}
  - {at: 0s, fault: host_up, host: h1}
  - at: 0s
    host: h1
    shell: |
      eventually advises 'quorate reinit main h1'
      prints 100 redis LLEN orders
      redis RPUSH orders 0 | grep READONLY
      refused $ADVICE --yes
      obey "$ADVICE" --accept-data-loss
      quorate history main --verify
  - {after: whole, host: [h1, h2, h3], shell: "eventually prints 4 redis LLEN orders"}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
