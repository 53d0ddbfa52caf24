# yaml-language-server: $schema=../../schema.json
# A primary and two standbys on loopback, for experiments: short timeouts, a single directory and no passwords.
# Set QUORATE_DEMO=/some/directory to move it. `make demo` generates a similar file.
state_dir: ${QUORATE_DEMO:-/tmp/quorate-demo}/state
coordination:
  local:
    path: ${QUORATE_DEMO:-/tmp/quorate-demo}/coordination.sqlite
nodes:
  node1: {api: 127.0.0.1:8481}
  node2: {api: 127.0.0.1:8482}
  node3: {api: 127.0.0.1:8483}
checks:
  alive1: {type: tcp, address: 127.0.0.1:5481, every: 1s, timeout: 500ms}
  alive2: {type: tcp, address: 127.0.0.1:5482, every: 1s, timeout: 500ms}
  alive3: {type: tcp, address: 127.0.0.1:5483, every: 1s, timeout: 500ms}
groups:
  pg-demo:
    engine: postgres
    members:
      node1: {port: 5481, data_dir: "${QUORATE_DEMO:-/tmp/quorate-demo}/node1", priority: 100}
      node2: {port: 5482, data_dir: "${QUORATE_DEMO:-/tmp/quorate-demo}/node2", priority: 90}
      node3: {port: 5483, data_dir: "${QUORATE_DEMO:-/tmp/quorate-demo}/node3", priority: 80}
    lease: {ttl: 2s, renew: 500ms, fence_budget: 500ms}
    quorum: {patience: 3s}
    cooldown: 10s
    postgres:
      socket_dir: ${QUORATE_DEMO:-/tmp/quorate-demo}/sockets
