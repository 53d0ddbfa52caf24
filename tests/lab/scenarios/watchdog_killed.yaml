about: The primary's watchdog is killed, as in an upgrade, and its supervisor restarts it. The primary keeps running, and is still guarded.
start: {leader: h1, coordinator_leader: h2}
group: {vip: 192.0.2.100/24}
steps:
  - {at: 2s, phase: restart, fault: kill_watchdog, host: h1}
  - {wait: 8s, host: h1, shell: "led_by h1 main; prints 1 status epoch"}
  - {wait: 0s, phase: freeze, fault: freeze_agent, host: h1}
  - {after: takeover, host: h1, shell: "grep 'suspended main because the lease expired' $LAB/h1/watchdog.log"}
  - {wait: 0s, fault: heal}
until: whole
expect: {phases: {restart: {outage_s_max: 0.5}}, leader_changes: 1, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
