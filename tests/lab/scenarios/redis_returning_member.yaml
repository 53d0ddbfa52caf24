about: >-
  A replica is off for half a minute, and boots from its snapshot while the primary's host stalls. It lacks orders from long before the
  stall, and is promoted only by the command that `status` prints. The notification names the loss.
engine: redis
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
workload: {every: 200ms}
steps:
  - {wait: 1s, host: h2, shell: "redis SAVE"}
  - {wait: 0s, fault: host_down, host: h2}
  - {wait: 2s, host: h1, shell: "redis RPUSH orders $(seq 1000)"}
  - {wait: 20s, fault: freeze_host, host: h1}
  - {wait: 0s, fault: host_up, host: h2}
  - {wait: 0s, host: h3, shell: "eventually advises 'quorate failover main --to h2'"}
  - {wait: 0s, fault: host_down, host: h1}
  - wait: 0s
    host: h2
    shell: |
      obey 'quorate failover main --to h2' --accept-data-loss
      eventually recorded failover "entry['lost_bytes'] > 8000"
      eventually grep -sE 'loss of at least [0-9.]+ KiB.*leader.changed happened' "$LAB/notifications.log"
until: 1s
expect: {leader_changes: 1}
