about: >-
  All state disks are full when the leader's host dies, so no node can vote. The page names that cause, and promises no automatic recovery.
  The failover follows as soon as there is space.
start: {leader: h1, coordinator_leader: h2}
steps:
  - {at: 1s, fault: disk_full, of: state, host: [h1, h2, h3]}
  - {wait: 1s, fault: host_down, host: h1}
  - wait: 0s
    host: h3
    shell: |
      eventually grep -qs 'WRITE OUTAGE' $LAB/notifications.log
      names_the_cause() { quorate status --output json | json "groups[0]['verdict']" | grep 'is blocked.*state directory.*Free space'; }
      eventually names_the_cause
  - {wait: 0s, fault: heal}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, leader_changes: 1}
