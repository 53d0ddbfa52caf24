about: >-
  Postgres, Redis and Traefik span three sites (async). The leaders' site is isolated for 45 s, which is less than `failover_delay`, so the
  groups stay there. Then it loses power, and the groups and their names move to the other site without an operator.
hosts: {e1: {site: east}, w1: {site: west}, n1: {site: north, witness: true}}
links:
  - {between: [east, west], round_trip: 50ms}
  - {between: [east, north], round_trip: 30ms}
  - {between: [west, north], round_trip: 80ms}
start: {leader: e1, coordinator_leader: e1}
group: {durability: async, on_diverged: rejoin, sites: {}, follows_leader: {dns: bind}}
other_groups:
  cache: {engine: redis, group: {sites: {}}, settings: {appendonly: "yes"}}
  proxy: {engine: service, group: {sites: {}}, vips: {east: 192.0.2.100/24, west: 192.0.2.101/24}}
workload: {every: 50ms}
steps:
  - {at: 1s, host: w1, shell: "eventually led_by e1 main cache proxy"}
  - {wait: 1s, phase: isolated, fault: site_isolated, site: east}
  - {wait: 45s, fault: heal}
  - {after: whole, host: w1, shell: "eventually led_by e1 main cache proxy; eventually quorate status --check > /dev/null"}
  - {wait: 20s, host: w1, shell: "led_by e1 main cache proxy"}  # `failover_delay` has passed
  - {wait: 1s, phase: lost, fault: site_down, site: east}
  - wait: 55s
    host: w1
    shell: |
      eventually led_by w1 main cache proxy
      eventually prints 192.0.2.101 address proxy
  - {wait: 1s, phase: returned, fault: site_up, site: east}
  - {after: whole, host: w1, shell: "eventually quorate status --check > /dev/null; led_by w1 main cache proxy"}
until: whole
expect:
  writable_overlap_s_max: 0
  dns_lag_s_max: 5
  all_streaming: true
  phases: # the client writes 20 rows a second
    isolated: {outage_s_max: 60, acknowledged_lost_max: 0}
    lost: {outage_s_max: 75, acknowledged_lost_max: 20}
    returned: {acknowledged_lost_max: 0}
