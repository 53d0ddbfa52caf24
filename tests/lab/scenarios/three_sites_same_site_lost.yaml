about: >-
  The synchronous standby is in the leader's site. The loss of the primary's host is a failover inside that site. When the whole site is
  lost, no member is eligible, and the operator is paged and forces the failover.
hosts: {e1: {site: east}, e2: {site: east}, w1: {site: west}, w2: {site: west}, n1: {site: north, witness: true}}
links:
  - {between: [east, west], round_trip: 50ms}
  - {between: [east, north], round_trip: 30ms}
  - {between: [west, north], round_trip: 80ms}
start: {leader: e1, coordinator_leader: w1}
group: {sites: {sync_standby: same_site, failover_delay: 15s}}
workload: {every: 50ms}
steps:
  - {at: 1s, host: e1, shell: "eventually synchronous e2"}
  - {wait: 1s, phase: host_lost, fault: host_down, host: e1}
  - {after: takeover, fault: host_up, host: e1}
  - {after: whole, host: e2, shell: "led_by e2 main; eventually synchronous e1"}
  - {wait: 1s, phase: site_lost, fault: site_down, site: east}
  - wait: 30s
    host: w1
    shell: |
      grep -q '"is_outage": true' $LAB/notifications.log
      prints False status "writes['taken']"
      obey 'quorate failover main --to w?' --accept-data-loss
  - {wait: 2s, phase: returned, fault: site_up, site: east}
  - {wait: 0s, host: w1, shell: "eventually rebuild main"}
until: whole
expect:
  writable_overlap_s_max: 0
  all_streaming: true
  phases: # the command comes after 30 s, and the client writes 20 rows a second
    host_lost: {outage_s_max: 8, acknowledged_lost_max: 0}
    site_lost: {outage_s_max: 40, acknowledged_lost_max: 20}
