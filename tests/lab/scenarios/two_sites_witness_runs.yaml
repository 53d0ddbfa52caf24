about: >-
  The database hosts of the active site are powered off, as the manual says, and its witness keeps running. The manual's command, which
  `status` prints too, recovers all groups in the other site.
hosts: {e1: {site: east}, e2: {site: east}, e3: {site: east, witness: true}, w1: {site: west}}
links: [{between: [east, west], round_trip: 80ms}]
coordinator: {per_site: true}
start: {leader: e1}
group: {sites: {first: east}}
other_groups:
  cache: {engine: redis, group: {sites: {first: east}}, settings: {appendonly: "yes"}}
workload: {every: 50ms}
steps:
  - {at: 10s, phase: lost, fault: host_down, host: [e1, e2]}
  - wait: 55s
    host: w1
    shell: |
      obey 'quorate recover --site west --assume-down east' --accept-data-loss
      eventually led_by w1 main cache
  - {wait: 1s, phase: returned, fault: host_up, host: [e1, e2]}
  - {wait: 0s, host: w1, shell: "eventually rebuild main cache"}
until: whole
expect:
  writable_overlap_s_max: 0
  all_streaming: true
  phases: {lost: {outage_s_max: 90, acknowledged_lost_max: 20}}
