about: >-
  The VIP has its own interface, which loses its carrier on both members. The leader stays. Once the standby's link is back, the leader hands
  over to it.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {follows_leader: [{vip: {address: 198.51.100.100/24, interface: eth1}}]}
workload: {through: leader}
before: [{host: [h1, h2], shell: "ip link add eth1 type veth peer name switch; ip link set eth1 up; ip link set switch up"}]
steps:
  - at: 1s
    host: [h2, h1]
    shell: |
      ip link set switch down
      eventually prints True status "any((f['name'], f['node'], f['state']) == ('vip_link', '$QUORATE_NODE', 'failed') for f in findings)"
  - {wait: 3s, host: h1, shell: "prints f sql 'SELECT pg_is_in_recovery()'"}
  - {wait: 0s, host: h2, shell: "ip link set switch up"}
  - {after: takeover, host: h2, shell: "has_vip() { ip address show eth1 | grep -q 198.51.100.100; }; eventually has_vip"}
  - {wait: 0s, host: h1, shell: "ip link set switch up; eventually quorate status --check"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: A script takes the VIP's link down.
