about: >-
  The synchronous standby is in the leader's site, and its host reboots. A member of the other site replaces it temporarily. Afterwards the
  role moves back, so that commits do not keep waiting for the slow link.
hosts: {e1: {site: east}, e2: {site: east}, w1: {site: west}, w2: {site: west}, n1: {site: north, witness: true}}
links:
  - {between: [east, west], round_trip: 50ms}
  - {between: [east, north], round_trip: 30ms}
  - {between: [west, north], round_trip: 80ms}
start: {leader: e1, coordinator_leader: w1}
group: {sites: {sync_standby: same_site}}
workload: {every: 50ms}
steps:
  - {at: 1s, host: e1, shell: "eventually synchronous e2"}
  - {wait: 1s, phase: down, fault: host_down, host: e2}
  - {wait: 0s, host: e1, shell: "eventually synchronous 'w[12]'"}
  - {wait: 1s, phase: returned, fault: host_up, host: e2}
  - {after: whole, host: e1, shell: "eventually synchronous e2"}
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  leader_changes: 0
  all_streaming: true
  phases: {down: {outage_s_max: 10}, returned: {outage_s_max: 2}}
