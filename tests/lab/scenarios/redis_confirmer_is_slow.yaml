about: >-
  Clients send WAIT 1. h2 receives nothing for 2 s, so only h3 confirms. The primary crashes while h3 runs a command of one second. The
  election waits for h3, and no confirmed write is lost.
engine: redis
start: {leader: h1, coordinator_leader: h3}
settings: {appendonly: "yes", enable-debug-command: "yes"}
group: {vip: 192.0.2.100/24}
workload: {wait_for: 1}
steps:
  - at: 2s
    host: h2
    shell: |
      nft 'add table inet lag; add chain inet lag in { type filter hook input priority -50; }'
      nft add rule inet lag in ip saddr 192.0.2.11 tcp sport 6379 drop
  - {wait: 2s, host: h3, shell: "setsid redis-cli -s $SOCKET DEBUG SLEEP 1 &> /dev/null < /dev/null & sleep 0.05"}
  - {wait: 0s, fault: kill_service, host: h1}
  - {after: takeover, host: h2, shell: nft delete table inet lag}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
