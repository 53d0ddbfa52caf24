about: The leader's host is lost during a pause, and the group is reset as the runbook describes. No acknowledged row is lost (sync).
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, consul_leader: h2}
group: {durability: sync}
steps:
  - {at: 1s, host: h2, shell: "quorate pause main --reason firmware --yes"}
  - {at: 2s, fault: host_down, host: h1}
  - {at: 3s, fault: quorate_down, host: [h2, h3]}
  - {at: 4s, host: h2, shell: "cd /tmp; $AS_POSTGRES pg_ctl -D $DATA -m fast -w stop || true"}
  - at: 4s
    host: [h2, h3]
    shell: |
      python -c 'import sys, yaml; tree = yaml.safe_load(open(sys.argv[1])); del tree["groups"]["main"]["members"]["h1"]; yaml.safe_dump(tree, open(sys.argv[1], "w"))' $QUORATE_CONFIG
  - {at: 5s, host: [h2, h3], shell: "rm $(awk '/^state_dir:/ {print $2}' $QUORATE_CONFIG)/$QUORATE_NODE/groups/main.*json"}
  - {at: 5s, host: h2, shell: "curl -sf -X DELETE 'http://192.0.2.12:8500/v1/kv/quorate/main/?recurse'"}
  - {at: 6s, fault: quorate_up, host: [h2, h3]}
  - {at: 25s, host: h2, shell: "quorate status main"}
until: 28s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
