about: >-
  The primary's host is lost while its site stays reachable. Redis fails over inside the site, and Postgres to its synchronous standby in
  the other site, both without `failover_delay`. That the groups are apart is notified, and the command in `status` reunites them.
hosts: {e1: {site: east}, e2: {site: east}, w1: {site: west}, n1: {site: north, witness: true}}
links:
  - {between: [east, west], round_trip: 50ms}
  - {between: [east, north], round_trip: 30ms}
  - {between: [west, north], round_trip: 80ms}
start: {leader: e1, coordinator_leader: e2}
group: {sites: {sync_standby: other_site}, follows_leader: {dns: bind}}
other_groups:
  cache: {engine: redis, group: {sites: {sync_standby: same_site}}, settings: {appendonly: "yes"}}
workload: {every: 50ms}
steps:
  - {at: 1s, host: e1, shell: "eventually synchronous w1; eventually led_by e1 main cache"}
  - {wait: 1s, phase: lost, fault: host_down, host: e1}
  - {wait: 15s, host: e2, shell: "led_by w1 main; led_by e2 cache"}
  - {wait: 0s, phase: returned, fault: host_up, host: e1}
  - {after: whole, host: e2, shell: "eventually members_are_healthy; ! quorate status --check"}
  - wait: 30s
    phase: reunited
    host: e2
    shell: |
      eventually grep -q 'leads in site' $LAB/notifications.log
      $(quorate status --output json | json "next(g['verdict']['step']['command'] for g in groups if g['verdict']['level'] != 'good')") --yes
      eventually quorate status --check
      led_by 'e[12]' main cache || led_by w1 main cache
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  all_streaming: true
  phases: {lost: {outage_s_max: 8}, returned: {outage_s_max: 2}, reunited: {outage_s_max: 5}}
