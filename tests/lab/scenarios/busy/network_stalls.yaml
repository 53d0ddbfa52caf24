about: The network of the primary's host, or of all hosts, stalls for up to 3 s, again and again. Nothing fails over.
busy: {scale: 4}
start: {leader: h1, coordinator_leader: h1}
steps:
  - {wait: 7s, fault: loss, host: h1, share: 100%}
  - {wait: 3s, fault: heal}
  - {wait: 7s, fault: loss, host: h1, share: 100%}
  - {wait: 1.5s, fault: heal}
  - {wait: 7s, fault: loss, host: h1, share: 100%}
  - {wait: 3s, fault: heal}
  - {wait: 7s, fault: loss, host: all, share: 100%}
  - {wait: 3s, fault: heal}
  - {wait: 7s, fault: loss, host: h1, share: 100%}
  - {wait: 2s, fault: heal}
  - {wait: 7s, fault: loss, host: h2, share: 100%}
  - {wait: 3s, fault: heal}
  - {wait: 7s, fault: loss, host: h1, share: 100%}
  - {wait: 3s, fault: heal}
  - {wait: 7s, fault: loss, host: all, share: 100%}
  - {wait: 2s, fault: heal}
  - {wait: 7s, fault: loss, host: h1, share: 100%}
  - {wait: 2.5s, fault: heal}
  - {wait: 7s, fault: loss, host: all, share: 100%}
  - {wait: 3s, fault: heal}
  - {wait: 7s, after: whole, host: h1, shell: prints 1 status epoch}
until: whole
expect: {leader_changes: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
downtime_differs:
  shorter: A stall of up to 3 s can end before a probe times out, and is then not recorded.
