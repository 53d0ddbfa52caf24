about: >-
  In each of a series of switchovers, an agent crashes at a different step: on the old primary, on the successor or on the other standby.
  The restarted agent continues. There is no split brain, and no write is lost.
start: {leader: h1, coordinator_leader: h2}
steps:
  - {after: whole, fault: kill_agent_during, host: leader, during: StopService/stop}
  - {after: whole, host: standby, shell: "quorate switchover main --yes || true"}
  - {after: whole, fault: heal}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: StopReceiving/stop_receiving}
  - {after: whole, host: standby, shell: "quorate switchover main --yes || true"}
  - {after: whole, fault: heal}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: FollowLeader/follow}
  - {after: whole, host: standby, shell: "quorate switchover main --yes || true"}
  - {after: whole, fault: heal}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: PromoteService/set_sync_names}
  - {after: whole, host: standby, shell: "quorate switchover main --yes || true"}
  - {after: whole, fault: heal}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: PromoteService/promote}
  - {after: whole, host: standby, shell: "quorate switchover main --yes || true"}
  - {after: whole, fault: heal}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: PromoteService/seal}
  - {after: whole, host: standby, shell: "quorate switchover main --yes || true"}
  - {after: whole, fault: heal}
until: whole
expect: {crashes_min: 6, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
