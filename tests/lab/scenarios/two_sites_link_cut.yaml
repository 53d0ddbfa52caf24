about: >-
  Only the link is cut, but the operator declares the active site down, so there are two primaries. Within 5 s of the link's return the old
  site stops. Each acknowledged row of Postgres is either on the new primary or held on the old one, until the operator runs `reinit`.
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
  - {at: 1s, host: w1, shell: "eventually led_by e1 main cache proxy; refused quorate recover --site west --assume-down east --yes --accept-data-loss"}
  - {wait: 0s, phase: cut, fault: link_cut, between: [east, west]}
  - wait: 55s
    host: w1
    shell: |
      obey 'quorate recover --site west --assume-down east' --accept-data-loss
      eventually led_by w1 main cache proxy
      sql "CREATE TABLE written_in_west ()"
  - {wait: 5s, phase: link_returned, fault: heal}
  - wait: 0s
    host: e1
    shell: |
      eventually prints True status "any(member['diverged'] for member in members if member['name'] == 'e1')"
      eventually prints t sql "SELECT pg_is_in_recovery()"
      sql "SELECT id FROM lab_ledger" > $LAB/held
  - wait: 0s
    host: w1
    shell: |
      cut -d ' ' -f 1 $LAB/client/ledger > $LAB/acknowledged
      sql "SELECT id FROM lab_ledger" > $LAB/kept
      missing() { sort -u "$@" | comm -13 - <(sort $LAB/acknowledged) | wc -l; }
      echo "$(missing $LAB/kept) acknowledged rows are not on w1"
      test "$(missing $LAB/kept)" -gt 0
      test "$(missing $LAB/kept $LAB/held)" = 0
      eventually prints 192.0.2.12 address db
      eventually prints 192.0.2.101 address proxy
  - {wait: 0s, phase: rebuilt, host: w1, shell: "obey 'quorate reinit main e1*' --accept-data-loss"}
  - {wait: 0s, host: w1, shell: "GROUP=cache obey 'quorate reinit cache e1' --accept-data-loss"}
  - {wait: 0s, host: w1, shell: "eventually members_are_healthy; eventually led_by w1 main cache proxy"}
  - {after: whole, host: e1, shell: "eventually sql 'TABLE written_in_west'"}
until: whole
expect: {writable_overlap_s_min: 1, overlap_after_heal_s_max: 5, leader_changes: 1, all_streaming: true}
