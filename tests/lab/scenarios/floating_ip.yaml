about: >-
  The client knows only a floating address, and the cloud takes 1 s to assign it. The group goes through a switchover, a crash, a dead host
  and a return to the first host.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {follows_leader: {vip: 203.0.113.10/32, cloud_delay: 1s}}
steps:
  - {at: 3s, phase: switchover, command: switchover main --to h2}
  - {after: whole, wait: 5s, phase: crash, fault: kill_service, host: h2}
  - {after: takeover, wait: 0s, host: h3, shell: "eventually quorate status --check"}
  - {after: whole, wait: 5s, phase: dead host, fault: host_down, host: h1}
  - {after: takeover, wait: 5s, fault: host_up, host: h1}
  - {after: whole, wait: 0s, host: h3, shell: "eventually quorate status --check"}
  - {wait: 3s, phase: return, command: switchover main --to h1}
until: whole
expect:
  {outage_s_max: 10, acknowledged_lost_max: 0, writable_overlap_s_max: 0, vip_overlap_s_max: 0, leader_changes: 4, all_streaming: true}
