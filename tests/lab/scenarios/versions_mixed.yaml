about: >-
  A group runs an earlier release under a write load. One host after the other is upgraded to this version, and then downgraded. Between
  the steps the primary moves from each version to the other, and overrides are refused while an old agent runs. It needs a clone with its
  history. The environment variable RELEASE names the commit of the earlier release; the default is the latest one.
start: {leader: h1, consul_leader: h2}
group: {durability: sync, lease: {ttl: 10s}, vip: 192.0.2.100/24}
before:
  - host: h1
    shell: |
      mkdir $LAB/released; git -C $PYTHONPATH archive ${RELEASE:-a0dbccb} agent checks actions | tar -x -C $LAB/released
      python -m compileall -qq $LAB/released
      for host in h1 h2 h3; do ln -s $LAB/released $LAB/$host/installed; done
      cat > $LAB/take <<'END'
      set -eu
      is_this_version() { curl -s "http://192.0.2.1$(hostname | tr -d h):8480/api/v1/status" -H "Authorization: Bearer $(cat $QUORATE_TOKEN_FILE)" | grep -c '"replay_lag_bytes"' || true; }
      before=$(is_this_version)
      quorate pause main --reason upgrade --yes
      rm -f $LAB/$QUORATE_NODE/installed
      test $1 = this || ln -s $LAB/released $LAB/$QUORATE_NODE/installed
      old=$(pgrep -f '[a]gent (agent --config|watchdog)')
      kill $old
      for pid in $old; do while test -e /proc/$pid; do sleep 0.1; done; done
      until curl -sf -o /dev/null "http://192.0.2.1$(hostname | tr -d h):8480/readyz"; do sleep 0.2; done
      test $(is_this_version) != $before  # another version answers
      quorate resume main --reason upgraded
      END
steps:
  - {at: 1s, phase: the standbys are upgraded, host: [h2, h3], shell: "sh $LAB/take this"}
  - after: whole
    host: [h1, h2]
    shell: |
      for command in "failover main --to h3" "recover main --to h3" "reinit main h3"; do
        said=$(quorate $command --yes --accept-data-loss 2>&1) && exit 1
        grep 'h1 is too old' <<< $said
      done
  - {after: whole, phase: failover from the old version to the new one, fault: kill_service, host: h1}
  - {after: takeover, host: h1, shell: "true"}
  - {after: whole, phase: switchover to the old version, host: h2, shell: "quorate switchover main --to h1 --reason back --yes"}
  - {after: whole, phase: the leader is upgraded, host: h1, shell: "sh $LAB/take this"}
  - {after: whole, host: h1, shell: "eventually quorate reinit main h3 --dry-run"}
  - {after: whole, phase: the leader goes back, host: h1, shell: "sh $LAB/take released"}
  - {after: whole, phase: the standbys go back, host: [h2, h3], shell: "sh $LAB/take released"}
  - {after: whole, phase: failover in the old version, fault: kill_service, host: h1}
  - {after: takeover, host: h1, shell: "true"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 3, all_streaming: true}
