# Prometheus rules. Each alert has a heading of its name in README.md, the runbook, and a test in tests/.
# They assume that every agent's /metrics is scraped, each as one instance, at least every 15 s.
# `critical` wakes somebody; alertmanager.yml has the rule by which one outage is one message. Put the address at which your team reads the
# runbook in the place of https://runbooks.example.test/quorate: sed -i 's,https://runbooks.example.test/quorate,https://wiki.example.org/quorate,'
groups:
  - name: quorate-leadership
    rules:
      - alert: QuorateNoWrites
        expr: max by (group) (quorate_group_writable) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.group }} takes no writes
            {{- range printf "max by (cause) (quorate_group_writes_refused{group='%s'}) == 1" $labels.group | query }} ({{ .Labels.cause }}){{ end }}
          description: "Nobody takes the group's writes, by what the services themselves answer: also in a pause, with a full disk, and in a group of Sentinel's."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenowrites
      - alert: QuorateGroupSilent
        expr: >-
          count by (group) (last_over_time(quorate_group_writable[1d]) and on (instance) up{job="quorate"} == 0)
          unless count by (group) (quorate_group_writable)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: no agent answers that knows it"
          description: "All agents that told of this group are down, and probably their hosts: nobody knows whether it takes writes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorategroupsilent
      - alert: QuorateTwoLeaders
        expr: sum by (group) (quorate_group_is_leader) > 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $value }} nodes say that they lead"
          description: "Two agents say that they lead one group, for longer than a scrape."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratetwoleaders
      - alert: QuorateNoLeader
        expr: sum by (group) (quorate_group_is_leader) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: nobody leads"
          description: "No node holds a lease that lasts."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenoleader
      - alert: QuorateNoFailoverPossible
        expr: max by (group) (quorate_failover_possible) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: if the leader died now, nobody would take over"
          description: "The group works, but would not survive its leader."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenofailoverpossible
      - alert: QuorateFailover
        expr: sum by (group, reason) (increase(quorate_failovers_total{outcome="done", reason!="formed"}[10m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.group }}: the leader changed ({{ $labels.reason }})"
          description: "The leader changed, for the reason in the label."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailover
      - alert: QuorateFailoverFailed
        expr: sum by (group) (increase(quorate_failovers_total{outcome="failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: a node took the lease and could not be promoted"
          description: "A node took the lease and its service could not be promoted in time."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailoverfailed
      - alert: QuorateFailsOverTooOften
        expr: sum by (group) (increase(quorate_failovers_total{outcome="done", reason!~"formed|switchover"}[1h])) > 3
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: more than three failovers in an hour"
          description: "Something brings each new leader down: a query that crashes the server, memory, a network that comes and goes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailsovertoooften
      - alert: QuorateEpochsDiffer
        expr: max by (group) (quorate_group_epoch) - min by (group) (quorate_group_epoch) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: agents see different epochs"
          description: "One agent lives in the past: it does not hear the coordinator, or hears another one."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateepochsdiffer

      - alert: QuorateFailsafe
        expr: max by (group, instance) (quorate_failsafe_active) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: leads by promises; the coordinator has committed nothing for a minute"
          description: "The leader goes on by the promises of the other voters, because the coordinator has committed none of its renewals for a minute."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailsafe

  - name: quorate-situations
    rules:
      - alert: QuorateNeedsAPerson
        expr: max by (group, situation, instance) (quorate_group_situation{situation=~"went_back|key_lost|unreadable"}) == 1
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: {{ $labels.situation }}; nothing happens until a person has looked"
          description: "The coordinator shows something that quorate will not judge alone."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateneedsaperson
      - alert: QuorateWritableWithoutLease
        expr: max by (group, situation, instance) (quorate_group_situation{situation=~"stray_primary|late"}) == 1
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: takes writes without a lease and is not fenced yet ({{ $labels.situation }})"
          description: "A service takes writes that no lease covers, and is still up after seconds."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratewritablewithoutlease
      - alert: QuorateVetoed
        expr: max by (group, instance) (quorate_group_situation{situation="vetoed"}) == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: an old primary without a lease is still seen to take writes; nobody takes over"
          description: "A lease is over and its old primary is still seen to take writes: agent and watchdog of that host are frozen or gone, and the kernel's lease does not stand there."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratevetoed
      - alert: QuorateForcedTakeoversHeld
        expr: max by (group) (quorate_group_situation{situation="force_held"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: a quorum cannot use the leader, and forced takeovers are held"
          description: "A quorum calls the leader unusable, and it is too soon to replace another one by force."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateforcedtakeoversheld
      - alert: QuorateStuck
        expr: |
          max by (group, situation, instance) (quorate_group_situation{
            situation=~"blind|unformed|promoting|crashed|hung|unfenced|stepping_down|rejoining|silent|called_unusable|vacant|expired"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: {{ $labels.situation }} for five minutes"
          description: "A situation that should pass has lasted five minutes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratestuck
      - alert: QuoratePausedForLong
        expr: max by (group) (quorate_group_situation{situation="paused"}) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: paused for four hours; nobody would take over"
          description: "Somebody paused the group and went home."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratepausedforlong

  - name: quorate-fences
    rules:
      - alert: QuorateWatchdogNotArmed
        expr: quorate_group_is_leader == 1 and on (instance, group) quorate_watchdog_armed == 0
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: leads, and no watchdog holds its deadline"
          description: "The leader runs without its second pair of eyes: if its agent froze now, its service would take writes beyond the lease."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratewatchdognotarmed
      - alert: QuorateFenced
        expr: sum by (group, instance, layer) (increase(quorate_fences_total[10m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the service was fenced ({{ $labels.layer }})"
          description: "The service was killed on purpose: its lease ran out, or it took writes without one."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefenced
      - alert: QuorateRenewalSlow
        expr: histogram_quantile(0.99, sum by (group, instance, le) (rate(quorate_lease_renewal_seconds_bucket[5m]))) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: renewing the lease takes {{ $value | humanizeDuration }}"
          description: "Renewals come near the lease's ttl; the next slow disk or election of the coordinator makes an outage of it."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoraterenewalslow

  - name: quorate-routes
    rules:
      - alert: QuorateRouteConflict
        expr: max by (group, route, instance) (quorate_route_conflict) == 1
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: somebody else answers for {{ $labels.route }}, as {{ $labels.instance }} sees it"
          description: "Another host answers for an address that follows the leader."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoraterouteconflict
      - alert: QuorateRouteTwice
        expr: sum by (group, route) (quorate_route_present) > 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.route }} stands on {{ $value }} nodes"
          description: "Two agents say that the same address stands on their host."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateroutetwice
      - alert: QuorateRouteMissing
        expr: quorate_route_present == 0 and on (instance, group) quorate_group_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.route }} does not stand on the leader {{ $labels.instance }}"
          description: "The leader takes writes and what should follow it does not point there."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateroutemissing
      - alert: QuorateSignpostElsewhere
        expr: quorate_signpost_points_here == 0 and on (instance, group) quorate_group_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.signpost }} does not send clients to the leader {{ $labels.instance }}"
          description: "The leader takes writes, and a DNS name that should send clients to it does not, or not everywhere: some clients still reach the old host, which takes no writes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesignpostelsewhere
      - alert: QuorateCircuitOpen
        expr: max by (target, instance) (quorate_circuit_state{state=~"open|half_open"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }}: its provider fails again and again and is asked only now and then by {{ $labels.instance }}"
          description: "The provider behind a DNS name, or a proxy, has failed seven times in a row or more."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecircuitopen

  - name: quorate-sentinel
    rules:
      - alert: QuorateSentinelsDisagree
        expr: max by (group) (quorate_group_situation{situation=~"disagreed|unknown_master"}) == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the sentinels name different masters, or one that is no member"
          description: "In a group that Redis Sentinel fails over the sentinels name different masters for longer than a failover takes, or one that is no member of the group in quorate's file."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelsdisagree
      - alert: QuorateSentinelNoQuorum
        expr: max by (group) (quorate_group_situation{situation=~"unheard|no_quorum"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: too few sentinels to agree on a failover"
          description: "Too few sentinels are there to agree on a failover: the next crash of the master is an outage."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelnoquorum
      - alert: QuorateSentinelsMiscounted
        expr: max by (group) (quorate_group_situation{situation=~"even|unlisted"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: an even number of sentinels, or another one than the file lists"
          description: "There is an even number of sentinels, or they know of another number than quorate's file lists."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelsmiscounted
      - alert: QuorateSentinelSilent
        expr: max by (group, sentinel) (quorate_sentinel_agrees) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: sentinel {{ $labels.sentinel }} does not answer, or names another master"
          description: "No agent gets the common answer of this sentinel: its process or host is gone, its password is another one, or it follows another master."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelsilent

  - name: quorate-members
    rules:
      - alert: QuorateMemberUnhealthy
        expr: max by (group, member) (quorate_group_member_healthy) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.member }} is not what it should be"
          description: "A member is not what it should be: not heard, its service down, following somebody else, or receiving nothing."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratememberunhealthy
      - alert: QuorateArchiveGap
        expr: max by (group) (quorate_archive_gap) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: the WAL archive has a gap. Take a new base backup"
          description: "A restore from an older backup would stop at the last failover, without an error."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratearchivegap
      - alert: QuorateReplicationLag
        expr: max by (group, member) (quorate_replication_lag_bytes) > 64 * 1024 * 1024
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.member }} is {{ $value | humanize1024 }}B behind"
          description: "The standby is so far behind that it may not be chosen."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratereplicationlag
      - alert: QuorateReplayLag
        expr: max by (group, member) (quorate_replay_lag_bytes) > 64 * 1024 * 1024
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.member }} has {{ $value | humanize1024 }}B of WAL to replay"
          description: "The standby serves stale data, and a failover to it would have to wait for the replay."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratereplaylag
      - alert: QuorateCommitsWait
        expr: max by (group, instance) (quorate_sync_wait_seconds) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: commits have waited for a silent standby for {{ $value | humanizeDuration }}"
          description: "In sync, commits wait for a standby that has been silent for longer than ten seconds."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecommitswait

  - name: quorate-checks
    rules:
      - alert: QuorateCheckUnhealthy
        expr: quorate_check_status{state="unhealthy"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }} is unhealthy"
          description: "The check found its target unhealthy several times in a row."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckunhealthy
      - alert: QuorateCheckSilent
        expr: time() - quorate_check_last_run_timestamp_seconds > clamp_min(3 * quorate_check_interval_seconds, 300)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }} has missed its last three runs"
          description: "The scheduler has not run the check: the agent hangs or is overloaded (see its log), or the host's clock was set back."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratechecksilent
      - alert: QuorateCheckFlaps
        expr: |
          rate(quorate_check_failures_total[15m]) / rate(quorate_check_runs_total[15m]) > 0.2
          unless on (instance, check) quorate_check_status{state="unhealthy"} == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }}: {{ $value | humanizePercentage }} of its runs fail"
          description: "Many runs fail, never enough in a row to call it unhealthy."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckflaps
      - alert: QuorateGateClosed
        expr: max by (gate) (quorate_gate_open) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "gate {{ $labels.gate }} has been closed for five minutes: what waits for it stands still"
          description: "No agent finds the gate open: deployments and jobs that wait for it stand still."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorategateclosed

  - name: quorate-cloudspaces
    rules:
      - alert: QuorateAllCloudspacesDown
        expr: |
          count(max by (check) (quorate_check_status{kind="cloudspace", level="readiness", state="unhealthy"}) == 1)
          == count(count by (check) (quorate_check_status{kind="cloudspace", level="readiness", state="unhealthy"})) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "all {{ $value }} cloudspaces are down"
          description: "Every cloudspace is unhealthy, so none can stand in for another."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateallcloudspacesdown
      - alert: QuorateCloudspaceUnknown
        expr: max by (check) (quorate_check_status{kind="cloudspace", level="readiness", state="unknown"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }}: a node has not been able to tell for ten minutes whether the cloudspace serves"
          description: "The check could not ask for ten minutes, on one node or more: the access has expired or may not read, or the provider's API is silent."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspaceunknown
      - alert: QuorateCloudspaceBelowMin
        expr: min by (check) (quorate_cloudspace_nodes_below_min{level="readiness"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} lacks {{ $value }} nodes to its min_nodes"
          description: "A node pool has had fewer ready nodes than its min_nodes for a quarter of an hour."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspacebelowmin
      - alert: QuorateCloudspaceAccessEnds
        expr: min by (check) (quorate_cloudspace_access_ends_timestamp_seconds) - time() < 6 * 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }}: the access to its cluster ends in {{ $value | humanizeDuration }}"
          description: "The credentials in the kubeconfig of this check end within six hours."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspaceaccessends

  - name: quorate-agents
    rules:
      - alert: QuorateAgentDown
        expr: up{job="quorate"} == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "the agent of {{ $labels.instance }} does not answer"
          description: "No agent on that node: its fences fall with the lease, its vote is missing."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateagentdown
      - alert: QuorateCoordinationDown
        expr: quorate_coordination_up == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} hears nothing of the coordinator"
          description: "The agent cannot read or write the coordinator."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecoordinationdown
      - alert: QuorateCommandsFail
        expr: sum by (instance, action) (increase(quorate_action_duration_seconds_count{outcome!="done"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.action }} on {{ $labels.instance }} failed {{ $value | humanize }} times in 15 minutes"
          description: "The agent tries and fails again and again."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecommandsfail
      - alert: QuorateRemediationAsks
        expr: max(quorate_remediation_runs{state="asks"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} remediations wait for a person to agree"
          description: "An alert called for something that nobody does before a person has agreed."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateremediationasks
      - alert: QuorateRemediationsPaused
        expr: max(quorate_remediations_paused) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "remediations have been paused for a day"
          description: "Nothing is done about alerts until somebody ends the pause."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateremediationspaused
      - alert: QuorateReloadFailed
        expr: quorate_config_last_reload_successful == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refused its changed configuration file"
          description: "The agent read a changed configuration file and goes on with the old one."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratereloadfailed
      - alert: QuorateNotificationsFail
        expr: increase(quorate_notifications_failed_total[15m]) > 0 unless increase(quorate_notifications_sent_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot tell people by {{ $labels.channel }}"
          description: "The channel takes no message and no pulse of this node."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenotificationsfail
      - alert: QuorateVersionsDiffer
        expr: count(count by (version) (quorate_build_info)) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "agents of {{ $value }} versions run side by side"
          description: "An upgrade was not finished."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateversionsdiffer
