about: >-
  `doctor` names a backup that was never restored, an overridden parameter, a dead watchdog and a missing kernel fence, each until it is
  repaired. The primary is not disturbed.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
backups: true
group: {lease: {ttl: 10s}, postgres: {parameters: {work_mem: 8MB}}}
workload: {every: 200ms}
steps:
  - {at: 0s, host: h1, shell: "quorate backup setup main; quorate backup run main"}
  - {wait: 0s, host: h1, shell: "eventually prints restore_drill doctor_names restore_drill settings_applied watchdog_running kernel_fence"}
  - {wait: 0s, host: h1, shell: "drill succeeded restore"}
  - {wait: 0s, host: h1, shell: "eventually prints none doctor_names restore_drill"}
  - {wait: 0s, host: h2, shell: "sql \"ALTER SYSTEM SET work_mem = '9MB'\"; sql 'SELECT pg_reload_conf()'"}
  - {wait: 0s, fault: kill_watchdog, host: h2, stay: dead}
  - {wait: 0s, host: h1, shell: "eventually prints 'settings_applied watchdog_running' doctor_names settings_applied watchdog_running"}
  - {wait: 0s, host: h2, shell: "sql 'ALTER SYSTEM RESET work_mem'; sql 'SELECT pg_reload_conf()'"}
  - {wait: 0s, fault: heal}
  - {wait: 0s, host: h1, shell: "eventually prints none doctor_names settings_applied watchdog_running"}
  - {wait: 0s, host: h2, shell: 'sed -i "s/address: 192.0.2.13/address: h3.example.test/" "$QUORATE_CONFIG"'}
  - {wait: 0s, fault: kill_agent, host: h2}
  - {wait: 0s, host: h1, shell: "eventually prints kernel_fence doctor_names kernel_fence"}
  - {wait: 0s, host: h2, shell: 'sed -i "s/address: h3.example.test/address: 192.0.2.13/" "$QUORATE_CONFIG"'}
  - {wait: 0s, fault: kill_agent, host: h2}
  - {wait: 0s, host: h1, shell: "eventually prints none doctor_names kernel_fence agents_respond"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
