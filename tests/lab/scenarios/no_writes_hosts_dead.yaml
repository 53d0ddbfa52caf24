about: All hosts lose power. No agent is left to report the outage, but one critical alert still fires.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 8s, fault: host_down, host: [h1, h2, h3]}
  - {after: alert, fault: host_up, host: [h1, h2, h3]}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, critical_alerts: [QuorateGroupSilent]}
