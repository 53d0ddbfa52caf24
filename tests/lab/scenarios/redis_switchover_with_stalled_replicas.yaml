about: >-
  Replication stalls just before a Redis switchover, so no replica has the last writes. The switchover is refused and the primary keeps
  running. A second one succeeds when the replicas have caught up, and no write is lost.
engine: redis
start: {leader: h1, coordinator_leader: h2}
steps:
  - at: 1s
    host: h1
    shell: |
      nft add table inet stall
      nft add chain inet stall output '{ type filter hook output priority 0; }'
      # Only the replication connections stall. If the voters' probes failed too, they could count the primary as down.
      redis CLIENT LIST TYPE replica | sed -En 's/.* addr=([0-9.]+):([0-9]+) .*/\1 \2/p' | while read -r address port; do
        nft add rule inet stall output ip daddr "$address" tcp sport 6379 tcp dport "$port" drop
      done
      refused quorate switchover main --yes
      nft delete table inet stall
  - {after: whole, host: h1, shell: "eventually replicas_have_all; quorate switchover main --yes"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: A script stalls replication.
