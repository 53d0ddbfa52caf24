about: Both drills run against Redis through the VIP. The kill drill requires --allow-data-loss.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24, drills: {client: {host: 192.0.2.100}}}
steps:
  - at: 1s
    phase: switchover
    host: h1
    shell: |
      eventually prints "data loss" failed_guards kill
      drill succeeded switchover
      reported switchover 'results["lost"] == 0 and results["acknowledged"] > 0'
  - after: whole
    phase: kill
    host: h1
    shell: |
      eventually prints "" failed_guards kill --now --allow-data-loss
      drill succeeded kill --now --allow-data-loss
      eventually prints 0 redis EXISTS quorate:drill
until: whole
expect: {drill_off_s_max: 0.25, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
