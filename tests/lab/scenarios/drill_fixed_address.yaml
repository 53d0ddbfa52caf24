about: A drill fails if the failover succeeds but the client's address still points to the former primary.
start: {leader: h1, coordinator_leader: h2}
group:
  lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}
  objectives: {failover: {rto: 5s}}
  drills: {client: {dsn: host=192.0.2.11 user=plain dbname=postgres}}
steps:
  - at: 1s
    host: h1
    shell: |
      sql "GRANT CREATE ON SCHEMA public TO plain"
      eventually prints "" failed_guards kill
      drill failed kill
      reported kill 'results["client_error"] != "" and results["new_leader"] not in (None, "h1")'
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
