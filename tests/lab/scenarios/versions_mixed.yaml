about: >-
  A group runs an earlier release under a write load. One host after the other is upgraded to this version, and then downgraded, with its
  configuration and state unchanged. While the versions are mixed, the group fails over from each version to the other, and overrides are
  refused. No agent discards its saved state. It needs a clone with its history. The environment variable RELEASE names the commit of the
  earlier release; the default is 0.1.0.
coordinator: {type: consul}  # the release supports no other
start: {leader: h1, coordinator_leader: h2}
group: {durability: sync, lease: {ttl: 10s}, vip: 192.0.2.100/24}
database: fresh
before:
  - {host: h1, shell: "start_with_release ${RELEASE:-a0dbccb}"}
steps:
  - {at: 1s, phase: the standbys are upgraded, host: [h2, h3], shell: "install_version this"}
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
  - {after: whole, phase: the leader is upgraded, host: h1, shell: "install_version this"}
  - {after: whole, host: h1, shell: "eventually quorate reinit main h3 --dry-run"}
  - {after: whole, phase: the leader is downgraded, host: h1, shell: "install_version released"}
  - {after: whole, phase: one standby is downgraded, host: h2, shell: "install_version released"}
  - {after: whole, phase: switchover to the new version, host: h3, shell: "quorate switchover main --to h3 --reason back --yes"}
  - {after: whole, phase: failover from the new version to the old one, fault: kill_service, host: h3}
  - {after: takeover, host: h3, shell: "true"}
  - {after: whole, phase: the last host is downgraded, ends_reports: true, host: h3, shell: "install_version released"}
  - {after: whole, phase: failover in the old version, fault: kill_service, host: leader}
  - {after: takeover, host: h3, shell: "true"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 5, all_streaming: true}
