about: >-
  Clients wait on the VIP for a server that quorate does not manage, such as a proxy. Some use IPv6, some are behind NAT, some reach a
  container, and some run on the next leader. All are disconnected by a switchover, and by the failover after the leader's host has died.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group:
  follows_leader: [{vip: {address: [192.0.2.100/24, "2001:db8::100/64"]}}]
before:
  - {host: [h1, h2, h3], shell: make_container; detach /dev/null $IDLE serve 7000; detach /dev/null $CONTAINER $IDLE serve 7000}
steps:
  - at: 1s
    host: h3
    shell: &open |
      open_idle ipv4 192.0.2.100 7000 20
      open_idle ipv6 2001:db8::100 7000 20
      open_idle behind_nat 192.0.2.100 7000 20 $CONTAINER
      open_idle to_container 192.0.2.100 7001 20
  - {wait: 0s, host: h2, shell: open_idle next_leader 192.0.2.100 7000 20}
  - {wait: 0s, phase: switchover, host: h3, shell: "quorate switchover main --yes; all_idle_ended"}
  - {wait: 0s, host: h1, shell: "eventually prints '' ss -Htn src 192.0.2.100"}
  - {after: whole, host: h3, shell: *open}
  - {wait: 0s, host: h1, shell: open_idle next_leader 192.0.2.100 7000 20}
  - {wait: 3s, host: h3, shell: "test -z \"$(grep ended $LAB/*.idle)\""}
  - {wait: 0s, phase: host down, fault: host_down, host: h2}
  - {after: takeover, host: h3, shell: all_idle_ended}
until: 2s
expect: {leader_changes: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
