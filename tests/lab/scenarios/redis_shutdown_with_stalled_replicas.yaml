about: >-
  The host of a Redis primary that never saves shuts down while replication stalls. A replica is promoted without the last write, which the
  former primary keeps in a file when it returns.
engine: redis
start: {leader: h1, coordinator_leader: h2}
steps:
  - at: 1s
    host: h1
    shell: |
      eventually quorate status --check
      nft add table inet stall
      nft add chain inet stall output '{ type filter hook output priority 0; }'
      redis CLIENT LIST TYPE replica | sed -En 's/.* addr=([0-9.]+):([0-9]+) .*/\1 \2/p' | while read -r address port; do
        nft add rule inet stall output ip daddr "$address" tcp sport 6379 tcp dport "$port" drop
      done
      redis SET last-order unreplicated
      pid=$(pgrep -f '[a]gent agent --')
      kill -USR1 $pid
      eventually test ! -e /proc/$pid
      nft delete table inet stall
  - after: whole
    host: h1
    shell: |
      prints 0 redis EXISTS last-order
      grep -a last-order $DATA/quorate.diverged-1/dump.rdb
      eventually grep quorate.diverged-1 $LAB/h1/agent.log
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: A script stalls replication.
