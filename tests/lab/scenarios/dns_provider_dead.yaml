about: >-
  The name server is dead when Postgres is killed. The VIP still moves, and the DNS record is updated at the agent's first retry after the
  name server returns.
start: {leader: h1, coordinator_leader: h2}
group: {follows_leader: {vip: 192.0.2.100/24, dns: powerdns}}
steps:
  - {at: 500ms, fault: dns_down, stay: dead}
  - {at: 1s, fault: kill_service, host: leader}
  - {at: 11s, fault: dns_up}
until: 26s
expect: {outage_s_max: 2, vip_overlap_s_max: 0, dns_lag_s_max: 13, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
