about: >-
  The standby's interface for the VIP is renamed just before a switchover. The switchover is refused while the primary keeps serving, and
  succeeds once the name is back.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {follows_leader: [{vip: {address: 198.51.100.100/24, interface: eth1}}]}
workload: {through: leader}
before: [{host: [h1, h2], shell: "ip link add eth1 type veth peer name switch; ip link set eth1 up; ip link set switch up"}]
steps:
  - {at: 1s, host: h1, shell: "sql 'SELECT pg_postmaster_start_time()' > $LAB/started"}
  - wait: 0s
    host: h2
    shell: |
      ip link set eth1 down; ip link set eth1 name ens19 up
      refused quorate switchover main --to h2 --yes --reason drill
      prints "[('vip_link', 'h2')]" status "[(f['name'], f['member']) for f in findings if f['state'] == 'failed' and f['member']]"
  - wait: 0s
    host: h1
    shell: |
      prints "$(cat $LAB/started)" sql 'SELECT pg_postmaster_start_time() WHERE NOT pg_is_in_recovery()'
      ip address show eth1 | grep 198.51.100.100
  - wait: 0s
    host: h2
    shell: |
      ip link set ens19 down; ip link set ens19 name eth1 up
      eventually quorate status --check
      quorate switchover main --to h2 --yes --reason drill
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
