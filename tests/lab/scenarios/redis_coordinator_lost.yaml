about: >-
  The coordinator is wiped, and `recover` moves a Redis primary with `appendonly` to a replica. The plan shows no loss, which the recovery
  verifies against the old primary's reloaded file.
engine: redis
start: {leader: h1}
settings: {appendonly: "yes"}
steps:
  - {at: 0s, fault: coordinator_wipe}
  - {at: 0s, fault: coordinator_up}
  - at: 0s
    host: h3
    shell: |
      eventually advises 'quorate recover main --to h1'
      quorate recover main --to h2 --yes
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
