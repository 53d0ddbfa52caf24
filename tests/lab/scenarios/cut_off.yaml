about: >-
  The primary is partitioned from all other hosts and the clients. It fences itself at its deadline, and a standby takes over after
  takeover_wait.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: partition, a: leader, b: all}
  - {at: 7s, after: takeover, fault: heal}
  - {wait: 0s, host: h2, shell: "eventually bash -c \"quorate explain main | grep 'h1: .* the coordinator .* h2, h3 did not extend'\""}
until: 9s
expect: {outage_s_max: 8, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
