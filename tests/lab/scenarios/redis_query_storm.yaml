about: 200 clients run scripts of 10 ms, so that every reply takes 2 s. Redis keeps writing, so there is no kill, no failover and no page.
engine: redis
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, fault: storm, per_core: 200}
  - {wait: 25s, fault: heal}
  - {wait: 3s, after: whole, shell: prints 1 status epoch}
until: whole
downtime_differs:
  shorter: The client gives up on a slow reply, although the primary keeps writing.
expect: {leader_changes: 0, pages: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
