about: Each guard that fails refuses the drill and is named, even during the warm-up. The client sees no outage.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, follows_leader: {dns: bind}}
steps:
  - at: 1s
    host: h1
    shell: |
      eventually prints "data loss" failed_guards kill
      if quorate drill main kill --yes; then exit 1; fi
      # On a busy machine a quorate command takes longer to start or exit than the warm-up lasts, so the pause uses the API.
      quorate drill main kill --allow-data-loss --yes --detach &
      eventually prints t sql "SELECT count(*) > 0 FROM quorate_drill"
      curl -sSf http://192.0.2.11:8480/api/v1/intents -H "Authorization: Bearer $(cat $QUORATE_TOKEN_FILE)" \
        -H 'Content-Type: application/json' -d '{"kind": "pause", "group": "main"}'
      wait $!
      eventually prints refused job outcome
      job sentence | grep 'guard "not paused"'
      quorate resume main
  - {at: 2s, fault: kill_agent, host: h3, stay: dead}
  - {at: 2s, host: h1, shell: "eventually prints failover,members failed_guards switchover"}
  - {at: 2s, fault: heal}
  - after: whole
    fault: config_change
    host: h1
    set: {checks: {down: {type: tcp, address: "127.0.0.1:1"}}, gates: {ha: {needs: [down]}}, groups.main.drills: {only_while: ha}}
  - {at: 2s, host: h1, shell: "eventually prints gate failed_guards switchover"}
until: whole
expect: {outage_s_max: 0.5, acknowledged_lost_max: 0, leader_changes: 0, all_streaming: true}
