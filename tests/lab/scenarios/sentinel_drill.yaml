about: The switchover drill runs through the VIP against a group that Sentinel manages.
engine: sentinel
start: {leader: h1, coordinator_leader: h2}
group: {vip: 192.0.2.100/24, drills: {client: {host: 192.0.2.100}}}
steps:
  - at: 1s
    phase: switchover
    host: h1
    shell: |
      eventually prints "" failed_guards switchover
      drill succeeded switchover
      reported switchover 'results["rpo_s"] == results["lost"] == 0'
      recorded sentinel "'switchover drill $(json identity < $LAB/switchover.drill.json)' in entry['sentence']"
until: whole
expect: {drill_off_s_max: 0.25, vip_overlap_s_max: 0, leader_changes: 1}
