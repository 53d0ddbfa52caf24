about: A Redis group is added to running agents, on one host after another. Its first member needs 20 s to load its keys.
engine: postgres
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
workload: {every: 100ms}
other_groups: {new: {engine: redis, is_added_later: true}}
before:
  - host: [h1, h2, h3]
    shell: |
      cp $QUORATE_CONFIG $QUORATE_CONFIG.later
      python -c "import sys, yaml; tree = yaml.safe_load(open(sys.argv[1])); del tree['groups']['new']; yaml.safe_dump(tree, open(sys.argv[1], 'w'))" $QUORATE_CONFIG
  - host: h1
    shell: |
      cd $LAB/h1/new; SOCKET=$PWD/redis.sock
      redis-server redis.conf --port 0 --rdbcompression no > /dev/null &
      eventually redis EVAL "for i = 1, 100 do redis.call('SET', i, string.rep('x', 2000)) end" 0
      redis SHUTDOWN SAVE; wait
      printf '%s\n' "key-load-delay 200000" "loading-process-events-interval-bytes 1024" >> redis.conf
steps:
  - {at: 1s, host: h3, shell: "cp $QUORATE_CONFIG.later $QUORATE_CONFIG; quorate config reload"}
  - {wait: 5s, host: h2, shell: "cp $QUORATE_CONFIG.later $QUORATE_CONFIG; quorate config reload"}
  - {wait: 5s, host: h1, shell: "cp $QUORATE_CONFIG.later $QUORATE_CONFIG; quorate config reload"}
  - {wait: 10s, host: h1, shell: quorate status new}
  - {wait: 0s, host: h1, shell: eventually quorate status --check}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0}
