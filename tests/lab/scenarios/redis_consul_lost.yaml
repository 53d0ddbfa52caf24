about: >-
  Consul is wiped, and `recover` moves a Redis primary with `appendonly` to a replica. The plan shows no loss, which the recovery verifies
  against the old primary's reloaded file.
engine: redis
start: {leader: h1}
settings: {appendonly: "yes"}
steps:
  - {at: 0s, fault: consul_down}
  - {at: 0s, host: [h1, h2, h3], shell: "eventually prints '' pgrep -x consul; rm -r $LAB/$QUORATE_NODE/consul/data"}
  - {at: 0s, fault: consul_up}
  - at: 0s
    host: h3
    shell: |
      eventually advises 'quorate recover main --to h1'
      quorate recover main --to h2 --yes
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
