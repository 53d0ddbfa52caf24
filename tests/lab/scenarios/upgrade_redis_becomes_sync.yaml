about: >-
  Version 0.6.0 runs a Redis group without `durability`, whose client sends no WAIT. It stays async while the versions are mixed, whichever
  leads. Then it becomes sync by itself, and a partition loses nothing. The manual's downgrade follows. It needs a clone with its history.
engine: redis
start: {leader: h1, coordinator_leader: h3}
group: {vip: 192.0.2.100/24}
before:
  - {host: h1, shell: start_with_release 8be01954}
steps:
  - {at: 1s, phase: a replica is upgraded, host: h2, shell: install_version this}
  - {after: whole, host: h2, shell: "eventually quorate status --check; eventually grep -q '^appendonly yes' $CONF"}
  - {wait: 0s, phase: the new version leads, host: h1, shell: released quorate switchover main --to h2 --yes}
  - after: whole
    host: h2
    shell: |
      eventually quorate status --check
      prints async status durability
      prints 'the agent on h1, h3 is of an earlier release' status durability_note
  - {wait: 0s, phase: the old version leads, host: h2, shell: quorate switchover main --to h1 --yes}
  - {after: whole, phase: the other hosts are upgraded, host: [h3, h1], shell: install_version this}
  - {after: whole, host: h1, shell: "eventually prints 1 status 'len(sync_set or ())'; eventually quorate status --check"}
  - {wait: 0s, phase: partition, fault: partition, a: [h1], b: [h2, h3]}
  - {after: takeover, fault: heal}
  - {after: whole, phase: downgrade, fault: config_change, host: [h1, h2, h3], set: {groups.main.durability: async}}
  - {wait: 0s, host: h2, shell: "eventually prints async status durability; eventually lead_here"}
  - {after: whole, host: [h2, h1, h3], shell: install_version released}
  - {after: whole, host: h2, shell: eventually released quorate status --check}
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  all_streaming: true
  phases: {a replica is upgraded: {outage_s_max: 1}, the other hosts are upgraded: {outage_s_max: 1}}
