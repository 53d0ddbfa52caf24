about: >-
  A crash, a rewind and a new base backup with 10 GB, which needs 45 GB of disk. The downtime is that of a small database. The copy takes
  longer than `rejoin_timeout`, and is not interrupted.
busy: {scale: 640}
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {postgres: {rejoin_timeout: 20s}}
steps:
  - {at: 1s, host: h1, shell: dirty 200}
  - wait: 1s
    host: h1
    shell: kill -STOP "$(sql "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'")"
  - {wait: 100ms, phase: crash, fault: kill_service, host: h1}
  - {after: whole, host: h1, shell: "grep 'after a rewind' $LAB/h1/agent.log"}
  - {wait: 1s, phase: base backup, host: h1, shell: quorate reinit main h1 --yes --accept-data-loss --reason test}
  - {after: whole, host: h1, shell: "! grep 'RejoinService failed' $LAB/h1/agent.log"}
until: whole
expect: {phases: {crash: {outage_s_max: 3}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
