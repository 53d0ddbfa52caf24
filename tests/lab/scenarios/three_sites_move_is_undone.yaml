about: >-
  The target of a planned move has just become unfit for Postgres, which only the test during the move finds. Redis has moved by then, and is
  moved back. The Postgres primary is never stopped.
hosts: {e1: {site: east}, w1: {site: west}, n1: {site: north, witness: true}}
links:
  - {between: [east, west], round_trip: 50ms}
  - {between: [east, north], round_trip: 30ms}
  - {between: [west, north], round_trip: 80ms}
start: {leader: e1, coordinator_leader: e1}
group: {sites: {}}
other_groups:
  cache: {engine: redis, group: {sites: {}}, settings: {appendonly: "yes"}}
workload: {every: 50ms}
steps:
  - {at: 1s, host: w1, shell: "eventually led_by e1 main cache; eventually quorate status --check"}
  - wait: 0s
    host: w1
    shell: |
      sql "ALTER SYSTEM SET default_transaction_read_only = on"
      sql "SELECT pg_reload_conf()"
      refused quorate switchover --site west --yes
      led_by e1 main cache
      prints 1 status epoch
      GROUP=cache prints 3 status epoch
until: whole
expect: {leader_changes: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
