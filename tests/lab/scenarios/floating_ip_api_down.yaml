about: >-
  The cloud's API does not respond when the primary crashes. The database fails over without it, the status reports the floating address, and
  the address follows when the API is back.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {follows_leader: {vip: 203.0.113.10/32, cloud_delay: 1s}}
steps:
  - at: 1s
    host: [h1, h2]
    shell: nft 'add table ip api; add chain ip api out { type filter hook output priority 0; }; add rule ip api out tcp dport 8053 drop'
  - {wait: 0s, fault: kill_service, host: h1}
  - wait: 0s
    host: h2
    shell: |
      eventually prints f sql "SELECT pg_is_in_recovery()"
      is_reported() { ! quorate status --check > "$LAB/status" && grep 'floating_ip 203.0.113.10' "$LAB/status"; }
      eventually is_reported
      nft delete table ip api
  - {wait: 0s, host: h1, shell: nft delete table ip api}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, vip_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
