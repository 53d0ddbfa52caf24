about: >-
  The leader dies after both standbys were down, so neither has the latest writes. There is no primary until it returns, and one critical
  alert fires.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: [h2, h3], fault: quorate_down}
  - {at: 1s, host: [h2, h3], fault: kill_service}
  - {at: 15s, host: h1, shell: "psql -qc 'SELECT pg_switch_wal()' > /dev/null"}
  - {at: 16s, fault: host_down, host: h1}
  - {at: 16s, host: [h2, h3], fault: quorate_up}
  - {after: alert, fault: host_up, host: h1}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, critical_alerts: [QuorateNoWrites]}
