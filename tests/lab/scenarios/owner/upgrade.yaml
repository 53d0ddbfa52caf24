about: >-
  A group of 0.6.0 has no owner. A second installation of this version does not take it, with other node names or the same. The group is
  then upgraded, records its owner, and fails over with an agent of 0.6.0 beside that key. It needs a clone with its history.
coordinator: {type: etcd}
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {durability: sync}
database: fresh
workload: {every: 200ms}
before:
  - {host: h1, shell: start_with_release 8be01954}
steps:
  - {at: 0s, host: h3, shell: "staging_server start; staging_file st1 own; staging_agent start; staging_is_refused; staging_is_untouched"}
  - {wait: 0s, host: h3, shell: "staging_agent stop; staging_file h1 copied; staging_agent start; staging_is_refused; staging_is_untouched"}
  - {wait: 0s, host: h3, shell: "if key quorate/main/owner; then false; fi; install_version this"}
  - {after: whole, host: h1, shell: "install_version this; eventually is_confirmed h1 h3"}
  - {after: whole, host: h1, shell: "eventually quorate switchover main --to h2 --yes"}
  - {after: whole, host: h2, shell: "install_version this; eventually is_confirmed h1 h2 h3"}
  - {wait: 0s, host: h3, shell: "staging_is_refused; staging_is_untouched; ! grep -h not_admitted $LAB/h?/agent.log"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: The second installation is refused.
