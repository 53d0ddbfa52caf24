about: >-
  The standby site loses power, and the active site still fails over by itself. After a power cut of its own, it cannot know whether the
  group was recovered elsewhere, so it waits until the operator types the command that `status` prints.
hosts: {e1: {site: east}, e2: {site: east}, e3: {site: east, witness: true}, w1: {site: west}}
links: [{between: [east, west], round_trip: 80ms}]
coordinator: {per_site: true}
start: {leader: e1}
group: {sites: {first: east}, follows_leader: {dns: bind}}
workload: {every: 50ms}
steps:
  - {at: 10s, phase: standby_site_lost, fault: site_down, site: west}
  - {wait: 65s, phase: host_lost, fault: host_down, host: e1}  # the last contact with west no longer counts
  - {after: takeover, host: e2, shell: "eventually led_by e2 main"}
  - {wait: 1s, fault: host_up, host: e1}
  - {wait: 0s, host: e2, shell: "eventually synchronous e1"}
  - {wait: 5s, phase: power_cut, fault: site_down, site: east}
  - {wait: 1s, fault: site_up, site: east}
  - wait: 55s
    host: e1
    shell: |
      prints True status "'awaiting_site' in blockers and not writes['taken']"
      obey 'quorate recover --site east --assume-down west' --accept-data-loss
      eventually led_by 'e[12]' main
  - {wait: 1s, phase: returned, fault: site_up, site: west}
  - {after: whole, host: e1, shell: "led_by 'e[12]' main"}
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  outage_s_min: 60
  dns_lag_s_max: 5
  all_streaming: true
  phases:
    standby_site_lost: {outage_s_max: 2, acknowledged_lost_max: 0}
    host_lost: {outage_s_max: 15}
    power_cut: {outage_s_max: 90}
    returned: {outage_s_max: 2, acknowledged_lost_max: 0}
