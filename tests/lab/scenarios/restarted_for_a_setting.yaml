about: Each member is restarted to apply a setting. The leader is restarted last, after a switchover (sync).
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: [h1, h2, h3], shell: "echo 'max_connections = 250' >> $CONF"}
  - at: 2s
    host: h2
    shell: |
      quorate restart main h3 --reason x --yes
      quorate restart main --reason x --yes
      quorate restart main h1 --reason x --yes
      quorate status
  - {after: whole, host: [h1, h2, h3], shell: "test $(psql -XAtc 'SHOW max_connections') = 250"}
until: whole
expect: {outage_s_max: 5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
