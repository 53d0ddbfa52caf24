about: >-
  The leader's Postgres is killed while the group is paused, so there is no failover. Every agent reports the outage, its duration and the
  command that ends it. The history records both the pause and the outage.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h2, shell: "quorate pause main --reason 'storage work'; quorate status | grep 'primary: h1'; quorate status | grep 'main: PAUSED'"}
  - {at: 2s, fault: kill_service, host: h1}
  - {at: 5s, host: h3, shell: "test $(quorate status --check > /dev/null; echo $?) = 2; quorate status | grep 'main: WRITE OUTAGE'; quorate status | grep 'quorate resume main'"}
  - {at: 6s, host: h3, shell: "quorate resume main; quorate history | grep 'storage work'"}
until: takeover
expect: {outage_s_max: 20, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true, told_off_s_max: 0.5}
