about: The same as vip_idle_clients with 10,000 connections, which must not delay the switchover or the failover.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {vip: 192.0.2.100/24}
before:
  - {host: [h1, h2], shell: detach /dev/null $IDLE serve 7000}
steps:
  - {at: 1s, host: h3, shell: &open open_idle all 192.0.2.100 7000 10000}
  - {wait: 5s, phase: switchover, host: h3, shell: quorate switchover main --yes; all_idle_ended}
  - {after: whole, phase: connecting, host: h3, shell: *open}
  - {wait: 5s, phase: host down, fault: host_down, host: h2}
  - {after: takeover, host: h3, shell: all_idle_ended}
until: 2s
expect: {phases: {switchover: {outage_s_max: 1.5}, host down: {outage_s_max: 7}}, leader_changes: 2, acknowledged_lost_max: 0}
