about: >-
  Version 0.6.0 runs a Redis group whose client waits for a replica. While one member is upgraded, the group fails over and switches over
  in both directions. The other hosts follow. It needs a clone with its history.
engine: redis
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
settings: {appendonly: "yes"}
group: {lease: {ttl: 10s}, vip: 192.0.2.100/24}
workload: {wait_for: 1}
before:
  - {host: h1, shell: start_with_release 8be01954}
steps:
  - {at: 1s, phase: a replica is upgraded, host: h2, shell: install_version this}
  - {after: whole, host: h2, shell: eventually quorate status --check}
  - {wait: 0s, phase: failover to the new version, fault: kill_service, host: h1}
  - {after: takeover, host: h2, shell: eventually quorate status --check}
  - {after: whole, phase: failover to the old version, fault: kill_service, host: h2}
  - {after: takeover, host: h2, shell: eventually quorate status --check}
  - {after: whole, phase: switchover to the new version, host: h1, shell: released quorate switchover main --to h2 --yes}
  - {after: whole, host: h2, shell: eventually quorate status --check}
  - {wait: 0s, phase: switchover to the old version, host: h2, shell: quorate switchover main --to h1 --yes}
  - {after: whole, phase: the other hosts are upgraded, host: [h3, h1], shell: install_version this}
  - {after: whole, host: h1, shell: eventually quorate status --check}
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  leader_changes: 4
  all_streaming: true
  phases: {a replica is upgraded: {outage_s_max: 1}, the other hosts are upgraded: {outage_s_max: 1}}
