about: >-
  The active site loses power. The other site pages, and one command moves Postgres, Redis, Traefik and their names there. The old site boots
  while the link is down, and accepts no write in five minutes. When the link returns it stands by, and the failback loses nothing.
hosts: {e1: {site: east}, w1: {site: west}}
links: [{between: [east, west], round_trip: 80ms}]
coordinator: {per_site: true}
start: {leader: e1}
group: {sites: {first: east}, follows_leader: {dns: bind}}
other_groups:
  cache: {engine: redis, group: {sites: {first: east}}, settings: {appendonly: "yes"}}
  proxy: {engine: service, group: {sites: {first: east}}, vips: {east: 192.0.2.100/24, west: 192.0.2.101/24}}
workload: {every: 50ms}
steps:
  - {at: 10s, phase: lost, fault: site_down, site: east}
  - {wait: 0s, fault: link_cut, between: [east, west]}
  - wait: 55s
    host: w1
    shell: |
      eventually advises 'quorate recover --site west --assume-down east'
      obey "$ADVICE" --accept-data-loss
      eventually prints 192.0.2.12 address db
      eventually prints 192.0.2.101 address proxy
      eventually led_by w1 main cache proxy
  - {wait: 0s, host: w1, shell: "grep -c took $LAB/e1/local/samples > $LAB/taken"}
  - {wait: 5s, phase: booted, fault: site_up, site: east}
  - wait: 5m
    host: e1
    shell: |
      for GROUP in main cache proxy; do prints True status "'awaiting_site' in blockers"; done
      prints 192.0.2.12 address db
      prints 192.0.2.101 address proxy
  - {wait: 0s, phase: link_returned, fault: heal}
  - {wait: 0s, host: w1, shell: "eventually rebuild main cache"}
  - {wait: 0s, host: w1, shell: "eventually led_by w1 main cache proxy"}
  - {wait: 0s, host: w1, shell: "grep -c took $LAB/e1/local/samples | diff - $LAB/taken"}  # not even over its local socket
  - wait: 1s
    phase: failback
    host: w1
    shell: |
      timed quorate switchover --site east --yes
      eventually led_by e1 main cache proxy
      eventually prints 192.0.2.100 address proxy
  - {wait: 0s, host: e1, shell: "eventually members_are_healthy"}  # without `reinit`
until: whole
expect:
  notified_after_s_max: 30
  writable_overlap_s_max: 0
  dns_lag_s_max: 5
  leader_changes: 2
  all_streaming: true
  phases: # the client writes 20 rows a second
    lost: {outage_s_max: 90, acknowledged_lost_max: 20}  # `recover` is refused for 60 s, and may take 30 s
    booted: {outage_s_max: 5, acknowledged_lost_max: 0}
    link_returned: {outage_s_max: 5, acknowledged_lost_max: 0}
    failback: {outage_s_max: 15, acknowledged_lost_max: 0}
