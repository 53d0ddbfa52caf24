about: >-
  The primary's agent crashes while it stops Postgres for a switchover. Later an agent crashes while it applies the sync set. There is no
  split brain, and no write is lost.
start: {leader: h1, coordinator_leader: h2}
group: {sync_timeout: 2s, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: kill_agent_during, host: leader, during: StopService/stop}
  - {at: 1s, command: switchover main}
  - {at: 10s, after: whole, fault: kill_agent_during, host: leader, during: SetSyncNames/set_sync_names}
  - {at: 10s, fault: kill_agent, host: standby, stay: dead}
  - {at: 10s, fault: kill_service, host: standby}
  - {at: 17s, fault: heal}
until: 20s
expect: {crashes_min: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
