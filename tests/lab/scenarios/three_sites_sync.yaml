about: >-
  The synchronous standby is in the other site. While that site is down, a member in the leader's site replaces it temporarily. Then the
  leader's site loses power. The other site takes over without an operator, and no row is lost.
hosts: {e1: {site: east}, e2: {site: east}, w1: {site: west}, w2: {site: west}, n1: {site: north, witness: true}}
links:
  - {between: [east, west], round_trip: 50ms}
  - {between: [east, north], round_trip: 30ms}
  - {between: [west, north], round_trip: 80ms}
start: {leader: e1, coordinator_leader: e2}
group: {sites: {sync_standby: other_site}, follows_leader: {dns: bind}}
workload: {every: 50ms}
steps:
  - {at: 1s, host: e1, shell: "eventually synchronous 'w[12]'"}
  - {wait: 1s, phase: standby_site_lost, fault: site_down, site: west}
  - {wait: 0s, host: e1, shell: "eventually synchronous e2"}
  - {wait: 1s, phase: standby_site_returned, fault: site_up, site: west}
  - {after: whole, host: e1, shell: "eventually synchronous 'w[12]'"}
  - {wait: 1s, phase: lost, fault: site_down, site: east}
  - {wait: 55s, after: takeover, host: w1, shell: "eventually led_by 'w[12]' main"}
  - {wait: 1s, phase: returned, fault: site_up, site: east}
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  outage_s_min: 60
  dns_lag_s_max: 5
  leader_changes: 1
  all_streaming: true
  phases: {standby_site_lost: {outage_s_max: 10}, lost: {outage_s_max: 75}}
