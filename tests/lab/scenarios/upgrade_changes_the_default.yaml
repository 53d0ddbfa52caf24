about: >-
  Release 0.6.0 runs a group whose file has no `durability`, and one host after the other is upgraded under a write load. The mode follows
  the leader's version, and every node shows it. A primary of this version that fails over to the old one rejoins without an operator.
start: {leader: h1, coordinator_leader: h2}
group: {vip: 192.0.2.100/24}
database: fresh
before: [{host: h2, shell: "start_with_release 8be01954"}]
steps:
  - {at: 1s, host: h2, shell: "install_version this; prints async status durability; eventually members_are_healthy"}
  - {after: whole, host: h2, shell: "quorate switchover main --to h2 --yes; eventually synchronous 'h[13]'; prints sync status durability"}
  - {wait: 0s, fault: partition, a: [h2], b: [h1, h3]}
  - {after: takeover, fault: heal}
  - {after: whole, host: [h1, h3], shell: install_version this}
  - {after: whole, host: leader, shell: "eventually synchronous 'h?'; eventually members_are_healthy"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 2, all_streaming: true}
