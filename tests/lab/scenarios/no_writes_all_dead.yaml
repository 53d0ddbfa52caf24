about: >-
  Postgres is killed on every member and cannot start. One critical alert fires. The group recovers by itself once the missing files are
  back.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: [h1, h2, h3], shell: "mv $DATA/global $DATA/global.away"}
  - {at: 1s, fault: kill_service, host: [h1, h2, h3]}
  - {after: alert, host: [h1, h2, h3], shell: "mv $DATA/global.away $DATA/global"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, told_off_s_max: 0.5, critical_alerts: [QuorateNoWrites]}
