about: >-
  A member is removed from the configuration on one host after another, and then added again. Each agent applies the change with a reload,
  and clients notice nothing (sync).
start: {leader: h1}
group: {lease: {ttl: 5s, renew: 1s, fence_budget: 500ms}}
steps:
  - at: 1s
    host: [h3, h2, h1]
    shell: |
      cp $QUORATE_CONFIG $QUORATE_CONFIG.with-h3
      python -c "import sys, yaml; tree = yaml.safe_load(open(sys.argv[1])); del tree['groups']['main']['members']['h3']; yaml.safe_dump(tree, open(sys.argv[1], 'w'))" $QUORATE_CONFIG
      pkill -HUP -f '[a]gent agent --config'
      sleep 4
  - {at: 14s, host: h1, shell: "quorate status | tee /dev/stderr | grep 'primary: h1'; ! quorate status | grep '^  h3 '"}
  - at: 15s
    host: [h3, h2, h1]
    shell: |
      mv $QUORATE_CONFIG.with-h3 $QUORATE_CONFIG
      pkill -HUP -f '[a]gent agent --config'
      sleep 4
until: whole
expect: {outage_s_max: 1.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
