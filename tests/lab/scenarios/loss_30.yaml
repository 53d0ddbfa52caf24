about: >-
  For 15 s, 30 % of all packets to and from the primary's host are lost. There is no split brain and no lost write, and a failover only if
  the lease expires.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, fault: loss, host: leader, share: 30%}
  - {at: 16s, fault: heal}
until: 20s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
downtime_differs:
  shorter: The client's own packets are lost, and its timeouts are shorter than those of any probe.
  longer: A voter may see no answer while the client's packets get through.
