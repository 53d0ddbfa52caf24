about: >-
  Clients send WAIT 1, and the group has durability sync, but cannot hold replies. Only h3, which has nofailover, has the last writes when
  the primary's host dies. Nothing is promoted until the operator types the command that status prints, and no confirmed write is lost.
engine: redis
start: {leader: h1, coordinator_leader: h3}
settings: {appendonly: "yes", user: "default on nopass ~* &* +@all -client|list"}
group: {durability: sync, vip: 192.0.2.100/24, members: {h3: {nofailover: true}}}
workload: {wait_for: 1}
steps:
  - at: 2s
    host: h2
    shell: |
      nft 'add table inet lag; add chain inet lag in { type filter hook input priority -50; }'
      nft add rule inet lag in ip saddr 192.0.2.11 tcp sport 6379 drop
  - {wait: 2s, fault: host_down, host: h1}
  - {wait: 0s, host: h2, shell: nft delete table inet lag}
  - {wait: 12s, host: h2, shell: "obey 'quorate failover main --to h3*' --accept-data-loss"}
  - {wait: 2s, host: h2, shell: "eventually led_by h3 main"}
expect: {outage_s_min: 12, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
