about: >-
  quorate is removed from all hosts. Postgres keeps running as an ordinary primary with standbys, and accepts writes after a manual restart
  (sync).
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h1, shell: "! quorate leave main 2> $LAB/said; grep 'pause main' $LAB/said; quorate pause main --reason x"}
  - {at: 2s, ends_reports: true, fault: kill_agent, host: [h1, h2, h3], stay: dead}
  - {at: 3s, fault: kill_watchdog, host: [h1, h2, h3], stay: dead}
  - {at: 4s, host: [h1, h2, h3], shell: "quorate leave main"}
  - {at: 6s, host: h1, shell: "$AS_POSTGRES pg_ctl -D $DATA -w restart > /dev/null; nft list tables; test -z \"$(nft list tables | grep quorate)\""}
  - {at: 12s, host: h1, shell: "test $(psql -XAtc 'SELECT pg_is_in_recovery()') = f; test -z \"$(psql -XAtc 'SHOW synchronous_standby_names')\""}
until: 14s
expect: {outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
