about: >-
  The WAL senders hang (async), and the primary's host is lost during a switchover. The command reports the loss, and exits with 1.
  A clean switchover before it succeeds.
start: {leader: h2, coordinator_leader: h3}
group: {durability: async}
steps:
  - {at: 1s, host: h3, shell: quorate switchover main --to h1 --yes}
  - {after: whole, host: h1, shell: 'kill -STOP $(sql "SELECT pid FROM pg_stat_replication")'}
  - wait: 2s
    host: h3
    shell: |
      (quorate switchover main --yes --output json > "$LAB/result" && code=0 || code=$?; echo $code > "$LAB/code") &> /dev/null &
  - {wait: 0s, host: h1, shell: 'eventually grep -q stopping "$DATA/postmaster.pid"'}
  - {wait: 0s, fault: host_down, host: h1}
  - after: takeover
    host: h3
    shell: |
      eventually test -s "$LAB/code"
      cat "$LAB/result"
      prints 1 cat "$LAB/code"
      prints expired json outcome < "$LAB/result"
      grep -E 'at least [0-9.]+ [KM]iB' "$LAB/result"
  - {wait: 0s, fault: host_up, host: h1}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 2}
