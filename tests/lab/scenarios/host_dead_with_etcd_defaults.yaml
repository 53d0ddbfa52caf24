about: The host with the primary and etcd's leader loses power. etcd has its default timing, and quorate its default lease.
coordinator: {type: etcd}
start: {leader: h1, coordinator_leader: h1}
group: {vip: 192.0.2.100/24}
steps:
  - {at: 3s, fault: host_down, host: leader}
  - {at: 12s, after: takeover, fault: heal}
until: whole
expect: {outage_s_max: 8, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
