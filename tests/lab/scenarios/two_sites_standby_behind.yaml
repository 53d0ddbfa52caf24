about: >-
  The scheduled rehearsal passes. After a batch, a slow link leaves the standby site behind its `rpo`. That is notified, the rehearsal fails,
  and a planned move is refused before any primary is stopped.
hosts: {e1: {site: east}, e2: {site: east}, e3: {site: east, witness: true}, w1: {site: west}}
links: [{between: [east, west], round_trip: 80ms}]
coordinator: {per_site: true}
start: {leader: e1}
backups: true
group:
  sites: {first: east}
  follows_leader: {dns: bind}
  objectives: {failover: {rpo: 10s}}
  drills: {rehearsal: {schedule: "* * * * *"}}
other_groups:
  cache: {engine: redis, group: {sites: {first: east}}, settings: {appendonly: "yes"}}
workload: {every: 50ms}
steps:
  - {at: 1s, host: e1, shell: "eventually quorate backup setup main; eventually quorate backup run main"}
  - wait: 0s
    host: w1
    shell: |
      eventually quorate drill main rehearsal
      prints "['candidate', 'routes', 'lag', 'backups']" job "[each['name'] for each in results['proofs'] if each['has_passed']]"
      quorate drill cache rehearsal
  - wait: 0s
    host: w1
    shell: |
      nft add table inet slow
      nft add chain inet slow in '{ type filter hook input priority -5; }'
      nft add rule inet slow in tcp sport 5432 limit rate over 20 kbytes/second burst 64 kbytes drop
  - {wait: 0s, host: e1, shell: "sql 'CREATE TABLE batch AS SELECT n, md5(n::text) FROM generate_series(1, 250000) n'"}
  - wait: 15s
    host: w1
    shell: |
      eventually prints True status "verdict['level'] == 'fair' and [each['subject'] for each in findings if each['name'] == 'site_behind'] == ['west']"
      refused quorate switchover --site west --yes
      for GROUP in main cache; do prints 1 status epoch; done
  - wait: 45s
    host: w1
    shell: |
      eventually grep -q 'site west is .* behind' $LAB/notifications.log
      eventually prints "('the schedule', ['candidate', 'lag'])" job "(who, [each['name'] for each in results['proofs'] if not each['has_passed']])"
      nft delete table inet slow
  - {wait: 0s, host: w1, shell: "eventually quorate drill main rehearsal; eventually quorate status main --check"}
until: whole
expect: {leader_changes: 0, outage_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
may_page: A script slows the link between the sites.
