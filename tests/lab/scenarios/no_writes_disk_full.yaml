about: The data disk of every member is full. One critical alert fires.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: disk_full, host: [h1, h2, h3], of: data}
  - {after: alert, fault: heal}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, critical_alerts: [QuorateNoWrites]}
