about: >-
  The network does not deliver the VIP, as in a cloud. Another node reports that, the leader stays, and the finding ends with the fault. A
  switchover causes no such finding.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {follows_leader: [{vip: {address: 192.0.2.100/24}}]}
workload: {through: leader}
steps:
  - at: 1s
    host: [h2, h3]
    shell: ip neighbour replace 192.0.2.100 lladdr 02:00:00:00:00:01 dev eth0 nud permanent
  - wait: 15s
    host: h1
    shell: |
      eventually prints True status "any((f['name'], f['state'], f['member']) == ('vip_reachable', 'failed', '') for f in findings)"
      if quorate status --check; then exit 1; fi
      prints f sql 'SELECT pg_is_in_recovery()'
  - {wait: 0s, host: [h2, h3], shell: "ip neighbour delete 192.0.2.100 dev eth0"}
  - wait: 0s
    host: h1
    shell: |
      eventually quorate status --check
      quorate switchover main --to h2 --yes
  - {wait: 45s, host: h1, shell: "if grep 'reaches h2 at its own address' $LAB/*/agent.log; then exit 1; fi; eventually quorate status --check"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: A script drops the VIP's packets.
