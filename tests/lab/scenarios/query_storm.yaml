about: The primary runs 50 and then 100 queries per core. Nothing has failed, so there is no kill, no failover and no page.
start: {leader: h1, coordinator_leader: h2}
busy: {scale: 2, clients: 5, transactions_per_s: 10}
settings: {shared_buffers: 128MB}
steps:
  - {at: 0s, host: h1, shell: 'sql "SELECT pg_postmaster_start_time()" > $LAB/started'}
  - {at: 1s, fault: storm, per_core: 50}
  - {wait: 15s, fault: storm, per_core: 100}
  - {wait: 25s, fault: heal}
  - {wait: 3s, after: whole, host: h1, shell: 'prints "$(< $LAB/started)" sql "SELECT pg_postmaster_start_time()"'}
until: whole
downtime_differs:
  shorter: The client gives up on a slow commit or login, although the primary keeps committing.
expect: {leader_changes: 0, pages: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
