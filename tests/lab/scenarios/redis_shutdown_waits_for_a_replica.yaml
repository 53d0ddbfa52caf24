about: >-
  The Redis primary gets SIGTERM while its only replica is frozen, and would block writes for an hour. The agent stops it, saves the data
  and starts it again.
engine: redis
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
settings: {shutdown-timeout: 3600}
steps:
  - {at: 1s, fault: freeze_service, host: h2}
  - {at: 2s, fault: end_service, host: h1}
  - {at: 9s, fault: heal}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, outage_s_max: 10}
