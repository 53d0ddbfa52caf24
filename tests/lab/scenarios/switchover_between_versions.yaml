about: >-
  A group runs version 0.5.0 on one host and this version on the others. It switches over with the old agent in each of the three roles. It
  needs a clone with its history.
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync, vip: 192.0.2.100/24}
database: fresh
before:
  - {host: h1, shell: start_with_release d20b7106}
steps:
  - {at: 1s, host: [h2, h3], shell: install_version this}
  - {after: whole, phase: the old agent leads, host: h2, shell: "eventually quorate switchover main --to h2 --yes"}
  - {after: whole, phase: the old agent takes no part, host: h2, shell: "quorate switchover main --to h3 --yes"}
  - {after: whole, phase: the old agent takes over, host: h2, shell: "quorate switchover main --to h1 --yes"}
  - {after: whole, host: h1, shell: was_not_rewound h1 h2 h3}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 3, all_streaming: true}
