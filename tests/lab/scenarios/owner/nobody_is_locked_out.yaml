about: >-
  Agents with empty state directories are admitted: as they were, with a new peer key, with a new address, and with nothing but the peer
  key after the loss of all hosts. When the coordinator is lost, a waiting second installation does not get the group.
coordinator: {type: etcd}
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {durability: sync}
database: fresh
workload: {every: 200ms}
steps:
  - {at: 0s, host: h3, shell: "eventually is_confirmed h1 h2 h3; key quorate/main/owner > $LAB/owner"}
  # a new pod
  - {wait: 0s, fault: quorate_down, host: h2}
  - {wait: 0s, host: h2, shell: forget_state}
  - {wait: 0s, fault: quorate_up, host: h2}
  - {after: whole, host: h2, shell: "eventually test -e $LAB/h2/state/h2/groups/main.owner.json; ! grep not_admitted $LAB/h2/agent.log"}
  # a new pod with a peer key that no other agent has yet
  - {wait: 0s, fault: quorate_down, host: h3}
  - host: h3
    wait: 0s
    shell: |
      forget_state
      (umask 077; python -c 'import os; print(os.urandom(32).hex())' > $LAB/secrets/peer.new)
      sed -i 's,/peer$,/peer.new,' $QUORATE_CONFIG
  - {wait: 0s, fault: quorate_up, host: h3}
  - host: h3
    wait: 0s
    shell: |
      eventually prints witnessing status situation
      cat $LAB/secrets/peer.new > $LAB/secrets/peer
      eventually is_confirmed h3
  # a new host with a new address
  - {wait: 0s, fault: quorate_down, host: h2}
  - {wait: 0s, host: h2, shell: "forget_state; sed -i 's/address: 192.0.2.12/address: 2001:db8::12/' $QUORATE_CONFIG"}
  - {wait: 0s, fault: quorate_up, host: h2}
  - {after: whole, host: h2, shell: "eventually test -e $LAB/h2/state/h2/groups/main.owner.json"}
  # the loss of the coordinator
  - {wait: 0s, host: h3, shell: "staging_server start; staging_file st1 own; staging_agent start; staging_is_refused"}
  - {wait: 0s, fault: coordinator_wipe}
  - {wait: 0s, fault: coordinator_up}
  - {wait: 0s, host: h1, shell: "obey 'quorate recover main --to h1'; eventually is_confirmed h1 h2 h3; key quorate/main/owner | cmp $LAB/owner"}
  - {after: whole, host: h3, shell: "staging_is_refused; staging_is_untouched; staging_agent stop; staging_server stop"}
  # new hosts, none of whose addresses the coordinator knows
  - {wait: 0s, fault: quorate_down, host: [h3, h2, h1]}
  - host: [h1, h2, h3]
    wait: 0s
    shell: |
      forget_state
      sed -i -E 's/address: (192.0.2.|2001:db8::)(1.)/address: 2001:db8:0::\2/' $QUORATE_CONFIG
  - {wait: 0s, fault: quorate_up, host: [h1, h2, h3]}
  - {wait: 45s, host: h1, shell: "prints not_admitted status situation; quorate status || true"}
  - {wait: 15s, host: h1, shell: "eventually quorate status --check; eventually is_confirmed h1 h2 h3; key quorate/main/owner | cmp $LAB/owner"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
