about: >-
  One coordinator spans three sites, with the default lease. In ten minutes without a fault, the coordinator holds no election, and quorate
  neither fails over nor enters failsafe mode. The coordinator's leader is in the site with the longest links.
hosts: {e1: {site: east}, e2: {site: east}, w1: {site: west}, w2: {site: west}, n1: {site: north, witness: true}}
links:
  - {between: [east, west], round_trip: 50ms}
  - {between: [east, north], round_trip: 30ms}
  - {between: [west, north], round_trip: 80ms}
start: {leader: e1, coordinator_leader: w1}
group: {sites: {sync_standby: same_site}}
workload: {every: 200ms}
until: 10m
expect:
  {coordinator_elections: 0, failsafe_periods: 0, leader_changes: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0,
   all_streaming: true}
