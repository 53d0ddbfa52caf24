about: The leader's host dies while another voter is down, so the remaining one has no quorum. One critical alert fires.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h3, fault: quorate_down}
  - {at: 2s, fault: host_down, host: h1}
  - {after: alert, host: h3, fault: quorate_up}
  - {after: takeover, fault: host_up, host: h1}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, told_off_s_max: 0.5, critical_alerts: [QuorateNoWrites]}
