about: >-
  The agent dies before each step of a Redis switchover in turn. It completes the switchover after its restart, without a loss or a second writer.
engine: redis
start: {leader: h1, coordinator_leader: h3}
group: {vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: kill_agent_during, host: leader, during: StopService/stop}
  - &switchover {wait: 0s, host: h2, shell: "quorate switchover main --yes"}
  - {after: whole, fault: kill_agent_during, host: leader, during: StopService/demote}
  - *switchover
  - {after: whole, fault: kill_agent_during, host: leader, during: StopService/unpause}
  - *switchover
until: whole
expect: {crashes_min: 3, outage_s_max: 8, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 3, all_streaming: true}
