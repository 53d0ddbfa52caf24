about: >-
  The primary's Postgres is killed repeatedly, and each time an agent crashes at a different step of the failover. The restarted agent
  continues, or another node takes over. There is no split brain, and no write is lost.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: kill_agent_during, host: [h1, h2, h3], during: PromoteService/set_sync_names}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: PromoteService/place_history}
  - {after: whole, fault: kill_service, host: leader}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: PromoteService/promote}
  - {after: whole, fault: kill_service, host: leader}
  - {after: whole, fault: kill_agent_during, host: [h1, h2, h3], during: PromoteService/seal}
  - {after: whole, fault: kill_service, host: leader}
  - {after: whole, fault: kill_agent_during, host: standby, during: StopReceiving/stop_receiving}
  - {after: whole, fault: kill_service, host: leader}
  - {after: whole, fault: kill_agent_during, host: standby, during: FollowLeader/follow}
  - {after: whole, fault: kill_agent_during, host: leader, during: StartService/start}
  - {after: whole, fault: kill_service, host: leader}
  - {after: whole, fault: heal}
until: whole
expect: {crashes_min: 7, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
