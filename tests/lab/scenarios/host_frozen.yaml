about: >-
  All processes on the primary's host are frozen for 6 s, which is longer than the lease. The kernel keeps running, so the kernel fence
  closes the port.
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, on_diverged: rejoin, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: freeze_host, host: leader}
  - {at: 7s, fault: heal}
  - {wait: 0s, host: h2, shell: "eventually bash -c \"quorate explain main | grep 'h1: .* event loop was .* s late$'\""}
until: 10s
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
