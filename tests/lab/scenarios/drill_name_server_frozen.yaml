about: >-
  A drill fails if it misses its objective. It is refused while the name server is frozen, because the client's DNS record could not be
  updated.
start: {leader: h1, coordinator_leader: h2}
before: [{host: [h1, h2, h3], shell: "echo nameserver 192.0.2.200 > $LAB/resolv.conf; mount --bind $LAB/resolv.conf /etc/resolv.conf"}]
group:
  lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}
  follows_leader: {dns: bind}
  objectives: {failover: {rto: 10ms}}
  drills: {client: {dsn: host=db.example.test user=plain dbname=postgres}}
steps:
  - at: 1s
    host: h1
    shell: |
      sql "GRANT CREATE ON SCHEMA public TO plain"
      eventually prints "" failed_guards switchover
      drill failed switchover
      reported switchover 'results["rto_s"] > 0.01 and results["lost"] == 0 and not results["client_error"]'
  - {after: whole, fault: dns_down}
  - {at: 2s, host: h1, shell: eventually prints routing failed_guards kill --now}
  - {at: 2s, fault: dns_up}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
