about: Both drills succeed through the VIP, measure the same outage as the lab's client, and appear in the history (sync).
start: {leader: h1, coordinator_leader: h2}
group:
  lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}
  vip: 192.0.2.100/24
  drills: {client: {dsn: host=192.0.2.100 user=plain dbname=postgres}}
steps:
  - at: 1s
    host: h1
    shell: |
      eventually prints "" failed_guards switchover
      drill refused switchover
      reported switchover '"permission denied" in sentence'
      sql "GRANT CREATE ON SCHEMA public TO plain"
  - at: 2s
    phase: switchover
    host: h1
    shell: |
      drill succeeded switchover
      reported switchover 'results["lost"] == 0 and results["acknowledged"] > 0 and results["new_leader"] != "h1"'
      recorded switchover "'switchover drill $(json identity < $LAB/switchover.drill.json)' in entry['sentence']"
      eventually prints "stable leader" failed_guards kill
  - after: whole
    phase: kill
    host: h1
    shell: |
      drill succeeded kill --now
      reported kill 'results["lost"] == 0 and results["rpo_s"] == 0 and results["new_leader"] != results["old_leader"]'
      recorded crashed "'kill drill $(json identity < $LAB/kill.drill.json)' in entry['sentence']"
      eventually prints 0 sql "SELECT count(*) FROM quorate_drill"
until: whole
expect: {drill_off_s_max: 0.25, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
