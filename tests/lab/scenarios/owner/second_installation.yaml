about: >-
  A second installation uses the group's coordinator, prefix and name: with its own node name, with that of the leader, and with a copy of
  the peer key. It writes nothing, leaves its server alone and refuses every command. With another prefix it forms a group of its own.
coordinator: {type: etcd}
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
database: fresh
workload: {every: 200ms}
steps:
  - {at: 0s, host: h3, shell: "eventually is_confirmed h1 h2 h3; staging_server start; staging_file st1 own; staging_agent start"}
  - host: h3
    wait: 0s
    shell: |
      is_told_to_separate quorate config check --node st1
      is_told_to_separate quorate pause main --yes --reason staging
      is_told_to_separate quorate resume main
      is_told_to_separate quorate switchover main --yes
      is_told_to_separate quorate recover main --to st1 --yes --accept-data-loss --reason staging
      is_told_to_separate quorate failover main --to st1 --yes --accept-data-loss --reason staging
      is_told_to_separate quorate restart main --yes
      is_told_to_separate quorate silence disk --for 1h --reason staging
      staging_is_refused
      staging_is_untouched
  - host: h3
    wait: 0s
    shell: |  # a server that is down is not started, and not killed when its operator starts it
      staging_agent stop; staging_server stop; staging_file h1 own; staging_agent start
      staging_is_refused
      sleep 3
      test ! -e $STAGING/pg/data/postmaster.pid
      staging_server start
      sleep 7
      staging_is_untouched
  - host: h3
    wait: 0s
    shell: |
      staging_agent stop; staging_server stop; staging_file h1 copied; staging_agent start
      is_told_to_separate quorate config check --node h1
      staging_is_refused
      staging_server start
      is_told_to_separate quorate pause main --yes --reason staging
      staging_is_untouched
  - host: h3
    wait: 0s
    shell: |
      staging_agent stop; staging_file h1 copied quorate/staging; staging_agent start
      eventually staging led_by h1 main
      quorate status --check
      quorate config check --node h3
      prints False status paused
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true, pages: 0}
may_page: The second installation is refused.
