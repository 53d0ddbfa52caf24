about: >-
  The primary serves in failsafe mode for a while, and then its host reboots. It takes its lease back when the coordinator returns. The
  reported downtime begins with the reboot, and not with the last renewal.
start: {leader: h1}
hosts: {h1: {}, h2: {}, h3: {witness: true}}
group: {durability: async, members: {h2: {nofailover: true}}}
steps:
  - {at: 1s, fault: coordinator_down}
  - {wait: 12s, fault: host_down, host: h1}
  - {wait: 1s, fault: heal}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, failsafe_periods: 1, all_streaming: true}
