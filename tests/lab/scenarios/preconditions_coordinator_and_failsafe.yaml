about: >-
  One of the coordinator's servers stays down, and then the leader gets a peer key that the others lack. The group works throughout, but
  every node names what would defeat the next failover, until it is repaired. The first is notified once.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 20s, renew: 2s}}
workload: {every: 200ms}
steps:
  - {at: 0s, host: h2, shell: 'eventually prints good status "verdict[''level'']"'}
  - {wait: 0s, host: h2, shell: no_precondition_has_failed}
  - {wait: 0s, fault: coordinator_down, host: h3}
  - wait: 20s
    host: h2
    shell: |
      eventually fails_precondition $${COORDINATOR%-*}_tolerance
      quorate status | grep -E '(raft remove-peer -id=|etcdctl member remove )[0-9a-f]'
  - {wait: 0s, host: h2, shell: 'eventually prints began notified group.at_risk; ! no_precondition_has_failed'}
  - {wait: 0s, fault: coordinator_up, host: h3}
  - {wait: 0s, host: h2, shell: 'eventually prints good status "verdict[''level'']"'}
  - {wait: 0s, host: h2, shell: 'eventually prints "began over" notified group.at_risk'}
  - wait: 0s
    host: h1
    shell: |
      (umask 077; python -c 'import secrets; print(secrets.token_hex(32))' > "$LAB/new-key")
      mount --bind "$LAB/new-key" "$LAB/secrets/peer"
  - {wait: 0s, fault: kill_agent, host: h1}
  - {wait: 10s, host: h2, shell: 'eventually fails_precondition failsafe_voters; quorate status main'}
  - {wait: 0s, host: h1, shell: 'umount "$LAB/secrets/peer"'}
  - {wait: 0s, host: h2, shell: 'eventually prints good status "verdict[''level'']"'}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
