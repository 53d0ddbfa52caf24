about: >-
  A limit of docs/safety.md. The agent of a paused leader restarts while neither its watchdog nor the coordinator responds. It cannot confirm
  the pause, and kills the primary, which comes back read-only.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
steps:
  - {at: 1s, host: h1, shell: quorate pause main --reason x}
  - {wait: 0s, fault: freeze_watchdog, host: h1}
  - {wait: 0s, fault: partition, a: h1, b: [h2, h3]}
  - {wait: 0s, fault: kill_agent, host: h1}
  - {wait: 1s, host: h1, shell: "eventually prints t sql 'SELECT pg_is_in_recovery()'"}
  - {wait: 0s, fault: heal}
  - {wait: 5s, host: h2, shell: eventually quorate resume main}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
