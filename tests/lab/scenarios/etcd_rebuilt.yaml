about: >-
  etcd has run for a while, is lost, and is set up again with its user. The agents' tokens name a Raft index that the new cluster will not
  reach for a long time. They log in again without a restart, and `recover` forms the group.
coordinator: {type: etcd}
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
workload: {every: 200ms}
before:
  - host: h1
    shell: |  # refused writes raise the index too
      eventually sh -c "etcdctl --endpoints $ADDRESS:2379 get quorate/ 2>&1 | grep 'user name is empty'"
      curl -sZ --parallel-max 8 -d '{"key": "YQ=="}' "http://$ADDRESS:2379/v3/kv/put?[1-3000]" &> /dev/null
steps:
  - {at: 0s, phase: rebuilt, fault: coordinator_wipe}
  - {at: 0s, fault: coordinator_up}
  - {at: 0s, host: h1, shell: "obey 'quorate recover main --to h1'; eventually quorate status --check"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
