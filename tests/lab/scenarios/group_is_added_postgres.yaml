about: A Postgres group is added to running agents, on one host after another. The operator creates its database only afterwards.
engine: redis
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
workload: {every: 100ms}
other_groups: {new: {engine: postgres, is_added_later: true}}
before:
  - host: [h1, h2, h3]
    shell: |
      cp $QUORATE_CONFIG $QUORATE_CONFIG.later
      python -c "import sys, yaml; tree = yaml.safe_load(open(sys.argv[1])); del tree['groups']['new']; yaml.safe_dump(tree, open(sys.argv[1], 'w'))" $QUORATE_CONFIG
  - {host: [h1, h2], shell: "cd $LAB/$QUORATE_NODE/new/pg; mv data created"}
steps:
  - {at: 1s, host: h3, shell: "cp $QUORATE_CONFIG.later $QUORATE_CONFIG; quorate config reload"}
  - {wait: 5s, host: h2, shell: "cp $QUORATE_CONFIG.later $QUORATE_CONFIG; quorate config reload"}
  - {wait: 5s, host: h1, shell: "cp $QUORATE_CONFIG.later $QUORATE_CONFIG; quorate config reload"}
  - {wait: 20s, host: h1, shell: "quorate status new; cd $LAB/h1/new/pg; mv created data"}
  - {wait: 0s, host: h1, shell: eventually quorate status --check}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0}
