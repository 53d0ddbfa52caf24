about: >-
  Version 0.4.0 runs a group on etcd under a write load, with an accepted precondition and a notification channel. While one member is
  upgraded, the group fails over and switches over in both directions, and each change is notified once. The other hosts follow, and this
  version has the whole history. It needs a clone with its history.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
coordinator: {type: etcd}
start: {leader: h1, coordinator_leader: h3}
group: {durability: sync, lease: {ttl: 10s}, vip: 192.0.2.100/24}
database: fresh
before:
  - host: h1
    shell: |
      start_with_release 526c6d39
      tee -a $LAB/h?/quorate.yaml <<< 'preconditions: {accept: [{name: same_pg_hba, why: only h1 serves reports}]}'
steps:
  - at: 1s
    host: h1
    shell: |
      echo 'host all reports 198.51.100.0/24 md5' >> "$(sql 'SHOW hba_file')"
      sql 'SELECT pg_reload_conf()'
  - {wait: 0s, host: h2, shell: install_version this}
  - {after: whole, host: h1, shell: eventually synchronous h2}
  - {wait: 0s, phase: failover to the new version, fault: kill_service, host: h1}
  - {after: takeover, host: h2, shell: eventually synchronous h1}
  - {after: whole, phase: failover to the old version, fault: kill_service, host: h2}
  - {after: takeover, host: h1, shell: eventually synchronous h2}
  - {after: whole, phase: switchover to the new version, host: h1, shell: eventually released quorate switchover main --to h2 --yes}
  - {after: whole, phase: switchover to the old version, host: h2, shell: eventually quorate switchover main --to h1 --yes}
  - {after: whole, phase: the other hosts are upgraded, host: [h3, h1], shell: install_version this}
  - after: whole
    host: h2
    shell: |
      eventually prints True status "any((each['name'], each['state']) == ('same_pg_hba', 'accepted') for each in findings)"
      eventually quorate status --check
      changes="[each['reason'] for each in history['main'] if each['reason'] in ('crashed', 'switchover')]"
      quorate history main --output json | prints "['crashed', 'crashed', 'switchover', 'switchover']" json "$changes"
      prints 'happened happened happened happened' notified leader.changed
until: whole
expect:
  acknowledged_lost_max: 0
  writable_overlap_s_max: 0
  leader_changes: 4
  all_streaming: true
  phases: {the other hosts are upgraded: {outage_s_max: 1}}
