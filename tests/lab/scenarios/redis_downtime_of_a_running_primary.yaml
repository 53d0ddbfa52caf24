about: >-
  A Redis primary is paused for 4 s. Later it crashes, and its successor rejects writes until it has a replica again. Both count as
  downtime, although there is a primary.
engine: redis
hosts: {h1: {}, h2: {}, h3: {witness: true}}
settings: {min-replicas-to-write: 1, repl-diskless-sync-delay: 4}
start: {leader: h1, coordinator_leader: h3}
group: {vip: 192.0.2.100/24, quorum: {patience: 60s}}
steps:
  - {at: 2s, host: h1, shell: redis CLIENT PAUSE 4000 WRITE}
  - {after: whole, wait: 7s, fault: kill_service, host: h1}
until: whole
expect: {outage_s_min: 3.5, writable_overlap_s_max: 0, leader_changes: 1}
