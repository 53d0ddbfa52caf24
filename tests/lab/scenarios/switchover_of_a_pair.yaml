about: Two members and a witness switch over and back in strict mode, in which the first commit needs the old primary as its standby.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {sync_timeout: never, vip: 192.0.2.100/24}
steps:
  - {at: 1s, host: h1, shell: quorate switchover main --yes}
  - {after: whole, host: h1, shell: "eventually quorate switchover main --yes"}
  - {after: whole, host: h1, shell: was_not_rewound h1 h2}
until: whole
expect: {outage_s_max: 3, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
