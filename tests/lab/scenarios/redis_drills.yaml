about: Both drills run against Redis through the VIP. The kill drill loses nothing, and so needs no --allow-data-loss.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24, drills: {client: {host: 192.0.2.100}}}
steps:
  - at: 1s
    phase: switchover
    host: h1
    shell: |
      eventually prints "" failed_guards switchover
      drill succeeded switchover
      reported switchover 'results["lost"] == 0 and results["acknowledged"] > 0'
  - after: whole
    phase: kill
    host: h1
    shell: |
      eventually prints "" failed_guards kill --now
      drill succeeded kill --now
      reported kill 'results["lost"] == 0 and results["acknowledged"] > 0'
      eventually prints 0 redis EXISTS quorate:drill
until: whole
expect: {drill_off_s_max: 0.25, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
