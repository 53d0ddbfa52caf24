about: >-
  The link fails during a planned move, after the primary was stopped. There are never two primaries, no row is lost, and one site leads
  soon after the link has returned.
hosts: {e1: {site: east}, w1: {site: west}}
links: [{between: [east, west], round_trip: 80ms}]
coordinator: {per_site: true}
start: {leader: e1}
group: {sites: {first: east}}
workload: {every: 50ms}
steps:
  - {at: 10s, phase: move, command: switchover --site west --yes, host: w1}
  - {wait: 0s, host: e1, shell: "until ! pg_isready -q; do sleep 0.02; done"}
  - {wait: 0s, fault: link_cut, between: [east, west]}
  - {wait: 20s, fault: heal}
  - {after: whole, host: w1, shell: "eventually members_are_healthy"}
until: whole
expect: {outage_s_max: 35, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
