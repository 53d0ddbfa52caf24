about: >-
  Version 0.3.0 runs a group under a write load. One host after the other is upgraded, the leader first. The group has a synchronous
  standby throughout, and the failover that follows loses no row. It needs a clone with its history.
coordinator: {type: consul}  # the release supports no other
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync, lease: {ttl: 10s}, vip: 192.0.2.100/24}
database: fresh
before:
  - {host: h1, shell: start_with_release d074b9e1}
steps:
  - {at: 1s, host: h1, shell: watch_sync_standby}
  - {wait: 5s, after: whole, phase: h1 is upgraded, host: h1, shell: install_version this}
  - {wait: 5s, after: whole, phase: h2 is upgraded, host: h2, shell: install_version this}
  - {wait: 5s, after: whole, phase: h3 is upgraded, host: h3, shell: install_version this}
  - {wait: 10s, after: whole, host: h1, shell: always_had_sync_standby}
  - {after: whole, phase: failover in this version, fault: kill_service, host: h1}
  - {after: takeover, host: h1, shell: "true"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
