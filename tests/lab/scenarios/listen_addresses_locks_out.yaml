about: >-
  `postgres.parameters` gets the `listen_addresses` of h1, as in a block copied from its postgresql.conf. The restarted standbys still stream,
  but no client can connect to them. The rolling restart stops, and h1 keeps serving.
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync}
steps:
  - {wait: 1s, fault: config_change, host: [h1, h2, h3], set: {groups.main.postgres.parameters: {listen_addresses: "localhost,192.0.2.11"}}}
  - wait: 1s
    host: h1
    shell: |
      until quorate status main | grep 'listen_addresses lacks 192.0.2.12'; do sleep 1; done
      until quorate status main | grep 'h1, h2, h3 need a restart'; do sleep 1; done
  - wait: 1s
    host: h1
    shell: |
      if quorate restart main --pending --yes > $LAB/said 2>&1; then cat $LAB/said; false; fi
      tee /dev/stderr < $LAB/said | grep 'is not fit to lead .postgres_logins'
      quorate status main | grep 'DEGRADED (primary: h1'
until: 1s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0}
