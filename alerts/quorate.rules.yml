# Prometheus alerting rules. Each alert has a section in the runbook (README.md) and a test in tests/.
# They assume that every agent's /metrics is scraped as a separate instance, at least every 15 s.
# `critical` alerts are meant to page; alertmanager.yml groups and inhibits them so that one outage sends one notification.
# Replace https://runbooks.example.test/quorate with the address of your copy of the runbook:
#   sed -i 's,https://runbooks.example.test/quorate,https://wiki.example.org/quorate,'
groups:
  - name: quorate-leadership
    rules:
      - alert: QuorateNoWrites
        expr: max by (group) (quorate_group_writable) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.group }}: write outage
            {{- range printf "max by (cause) (quorate_group_writes_refused{group='%s'}) == 1" $labels.group | query }} ({{ .Labels.cause }}){{ end }}
          description: "No member accepts writes, according to the services themselves. This also fires during a pause, with a full disk, and for groups managed by Sentinel. Run `quorate status`."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenowrites
      - alert: QuorateGroupSilent
        expr: >-
          count by (group) (last_over_time(quorate_group_writable[1d]) unless on (instance) up{job="quorate"} == 1)
          unless count by (group) (quorate_group_writable or quorate_site_lost == 1)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: all agents are unreachable"
          description: "All agents that reported this group are down or no longer scraped. It is unknown whether the group accepts writes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorategroupsilent
      - alert: QuorateTwoLeaders
        expr: sum by (group) (quorate_group_is_leader) > 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: possible split brain, {{ $value }} nodes claim the lease"
          description: "More than one agent has reported itself as the leader of this group for longer than a scrape interval."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratetwoleaders
      - alert: QuorateNoLeader
        expr: sum by (group) (quorate_group_is_leader) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: no leader"
          description: "No node holds a valid lease."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenoleader
      - alert: QuorateNoFailoverPossible
        expr: max by (group) (quorate_failover_possible) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: failover is not possible"
          description: "No standby would be promoted if the primary failed now. Run `quorate explain` for the reason."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenofailoverpossible
      - alert: QuoratePreconditionFailed
        expr: max by (instance, group, precondition) (quorate_preconditions{severity="critical", state="failed"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the precondition {{ $labels.precondition }} has failed"
          description: "The next failover would fail. Run `quorate status` for the cause and the remedy."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratepreconditionfailed
      - alert: QuorateFailover
        expr: sum by (group, reason) (increase(quorate_failovers_total{outcome="done", reason!="formed"}[10m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.group }}: the leader changed ({{ $labels.reason }})"
          description: "The leader changed within the last 10 minutes. Run `quorate history` for the cause and the downtime."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailover
      - alert: QuorateFailoverFailed
        expr: sum by (group) (increase(quorate_failovers_total{outcome="failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: promotion failed"
          description: "A node took the lease, but its service could not be promoted in time."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailoverfailed
      - alert: QuorateFailsOverTooOften
        expr: sum by (group) (increase(quorate_failovers_total{outcome="done", reason!~"formed|switchover"}[1h])) > 3
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: more than three failovers in an hour"
          description: "Each new primary fails in turn. Look for a query that crashes the server, memory exhaustion or a flapping network."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailsovertoooften
      - alert: QuorateEpochsDiffer
        expr: max by (group) (quorate_group_epoch) - min by (group) (quorate_group_epoch) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: agents see different epochs"
          description: "An agent has a stale view of the cluster. It cannot reach the coordinator, or is connected to a different one."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateepochsdiffer

      - alert: QuorateFailsafe
        expr: max by (group, instance) (quorate_failsafe_active) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: in failsafe mode for over a minute"
          description: "The leader cannot renew its lease in the coordinator. It remains the primary only while the other voters acknowledge it directly."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefailsafe

  - name: quorate-sites
    rules:
      # If this Prometheus has a recent scrape of a leader, only the link between the sites has failed.
      - alert: QuorateSiteLost
        expr: |
          max by (group, site, survivor) (quorate_site_lost) == 1
          unless on (group) (quorate_group_is_leader == 1 and time() - timestamp(quorate_group_is_leader) < 20)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: the active site {{ $labels.site }} is unreachable"
          description: "Two sites do not fail over automatically. If {{ $labels.site }} is lost, and not only the link to it, run `quorate recover --site {{ $labels.survivor }} --assume-down {{ $labels.site }}`."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesitelost
      - alert: QuorateSiteBehind
        expr: max by (group, site) (quorate_site_lag_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: site {{ $labels.site }} is up to {{ $value | humanizeDuration }} behind"
          description: "No member there is within 60 s of the primary. The loss of the active site would lose that much data. Run `quorate status`."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesitebehind

  - name: quorate-situations
    rules:
      - alert: QuorateNeedsAPerson
        expr: max by (group, situation, instance) (quorate_group_situation{situation=~"went_back|key_lost|unreadable"}) == 1
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: manual intervention is required (state {{ $labels.situation }})"
          description: "The coordinator's data went back in time (went_back), or the lease key was deleted (key_lost) or cannot be read (unreadable). Run `quorate status` for the recovery command."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateneedsaperson
      - alert: QuorateWritableWithoutLease
        expr: max by (group, situation, instance) (quorate_group_situation{situation=~"stray_primary|late"}) == 1
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: accepts writes without a lease and is not fenced yet (state {{ $labels.situation }})"
          description: "A service has accepted writes without a valid lease for several seconds. There is a risk of split brain."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratewritablewithoutlease
      - alert: QuorateVetoed
        expr: max by (group, instance) (quorate_group_situation{situation="vetoed"}) == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: failover is blocked because a former primary still accepts writes"
          description: "The lease has expired, but the former primary was not fenced. Its agent and watchdog are frozen or dead, and the kernel fence is not armed on its host."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratevetoed
      - alert: QuorateForcedTakeoversHeld
        expr: max by (group) (quorate_group_situation{situation="force_held"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the primary is down according to a quorum, but forced takeover is suspended"
          description: "The cooldown or the hourly limit for forced takeovers prevents another one."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateforcedtakeoversheld
      - alert: QuorateStuck
        expr: |
          max by (group, situation, instance) (quorate_group_situation{
            situation=~"not_admitted|blind|unformed|promoting|crashed|hung|unfenced|stepping_down|rejoining|recovering|silent|called_unusable|vacant|expired|awaiting_site"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: stuck in state {{ $labels.situation }} for five minutes"
          description: "This state is normally transient. Run `quorate status --details` on the node for an explanation."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratestuck
      - alert: QuoratePausedForLong
        expr: max by (group) (quorate_group_situation{situation="paused"}) == 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: paused for over 4 hours"
          description: "Automatic failover has been paused for over 4 hours. Run `quorate resume` if the maintenance is finished."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratepausedforlong

  - name: quorate-fences
    rules:
      - alert: QuorateWatchdogNotArmed
        expr: quorate_group_is_leader == 1 and on (instance, group) quorate_watchdog_armed == 0
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the primary's watchdog is not armed"
          description: "If the agent froze now, the watchdog would not fence the primary, which could then accept writes after its lease expired."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratewatchdognotarmed
      - alert: QuorateFenced
        expr: sum by (group, instance, layer) (increase(quorate_fences_total[10m])) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: the service was fenced ({{ $labels.layer }})"
          description: "quorate killed the service or its remaining processes, for example after a crash, after its lease expired, or because it accepted writes without a lease."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratefenced
      - alert: QuorateRenewalSlow
        expr: histogram_quantile(0.99, sum by (group, instance, le) (rate(quorate_lease_renewal_seconds_bucket[5m]))) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} on {{ $labels.instance }}: renewing the lease takes {{ $value | humanizeDuration }}"
          description: "Lease renewals are approaching the ttl. A slow disk or a leader election in the coordinator could cause an outage."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoraterenewalslow

  - name: quorate-routes
    rules:
      - alert: QuorateRouteConflict
        expr: max by (group, route, instance) (quorate_route_conflict) == 1
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.instance }} sees another host answer for {{ $labels.route }}"
          description: "There is an address conflict on the group's VIP."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoraterouteconflict
      - alert: QuorateRouteTwice
        expr: sum by (group, route) (quorate_route_present) > 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.route }} is assigned to {{ $value }} nodes"
          description: "More than one agent reports the same VIP on its host."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateroutetwice
      - alert: QuorateRouteMissing
        expr: quorate_route_present == 0 and on (instance, group) quorate_group_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.route }} is not assigned to the leader {{ $labels.instance }}"
          description: "The VIP is missing on the leader, so clients that use it cannot reach the primary."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateroutemissing
      - alert: QuorateSignpostElsewhere
        expr: quorate_signpost_points_here == 0 and on (instance, group) quorate_group_is_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: {{ $labels.signpost }} does not point to the leader {{ $labels.instance }}"
          description: "A DNS record or proxy does not point to the leader, or only partly. Some clients still reach the former primary, which does not accept writes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesignpostelsewhere
      - alert: QuorateCircuitOpen
        expr: max by (target, instance) (quorate_circuit_state{state=~"open|half_open"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.target }}: the circuit breaker on {{ $labels.instance }} is open"
          description: "The DNS provider or proxy has failed at least seven times in a row, and is now retried only occasionally."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecircuitopen

  - name: quorate-sentinel
    rules:
      - alert: QuorateSentinelsDisagree
        expr: max by (group) (quorate_group_situation{situation=~"disagreed|unknown_master"}) == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the Sentinels disagree on the master, or report an unknown one"
          description: "The Sentinels have reported different masters for longer than a failover takes, or a master that is not a member of the group in quorate's configuration."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelsdisagree
      - alert: QuorateSentinelNoQuorum
        expr: max by (group) (quorate_group_situation{situation=~"unheard|no_quorum"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the Sentinels have no quorum"
          description: "Too few Sentinels are available to agree on a failover. If the primary fails, the group will have an outage."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelnoquorum
      - alert: QuorateSentinelsMiscounted
        expr: max by (group) (quorate_group_situation{situation=~"even|unlisted"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the number of Sentinels is even or differs from the configuration"
          description: "There is an even number of Sentinels, or they know a different number than quorate's configuration lists."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelsmiscounted
      - alert: QuorateSentinelSilent
        expr: max by (group, sentinel) (quorate_sentinel_agrees) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: Sentinel {{ $labels.sentinel }} is unreachable or reports a different master"
          description: "No agent gets the majority's answer from this Sentinel. Its process or host is down, its password differs, or it follows a different master."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesentinelsilent

  - name: quorate-members
    rules:
      - alert: QuorateMemberUnhealthy
        expr: max by (group, member) (quorate_group_member_healthy) == 0 unless max by (group, member) (quorate_group_member_diverged) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: member {{ $labels.member }} is unhealthy"
          description: "The member's agent is unreachable, its service is down, or it is not streaming from the primary. Run `quorate status` for the reason."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratememberunhealthy
      - alert: QuorateMemberDiverged
        expr: max by (group, member) (quorate_group_member_diverged) == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: member {{ $labels.member }} has diverged, and is kept read-only"
          description: "It may have the only copy of some writes. Save them, then run the `quorate reinit` command that `quorate status` prints."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratememberdiverged
      - alert: QuorateArchiveGap
        expr: max by (group) (quorate_archive_gap) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: the WAL archive has a gap. Take a new base backup"
          description: "A restore from an older backup would stop at the last failover, without an error."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratearchivegap
      - alert: QuorateReplicationLag
        expr: |
          max by (group, member) (quorate_replication_lag_bytes) > on (group) group_left ()
          (min by (group) (quorate_group_max_lag_bytes) or group by (group) (quorate_replication_lag_bytes) * 64 * 1024 * 1024)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: replication lag of {{ $labels.member }} is {{ $value | humanize1024 }}B"
          description: "The standby's lag exceeds the group's max_lag, so it may not be eligible for failover."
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
          summary: "{{ $labels.group }}: commits have waited {{ $value | humanizeDuration }} for a synchronous standby"
          description: "A synchronous standby has not responded for more than ten seconds, and has not been removed from the sync set."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecommitswait

  - name: quorate-backups
    rules:
      - alert: QuorateBackupTooOld
        expr: max by (group, repo) (quorate_backup_overdue) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: the last backup in repository {{ $labels.repo }} is older than two scheduled periods"
          description: "A restore has more and more WAL to replay, or would lose more data. Run `quorate job list` for the cause."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratebackuptooold
      # Late WAL makes the backup check unhealthy. It is only degraded during the first setup, when WAL waits for the stanza.
      - alert: QuorateArchiveLag
        expr: |
          max by (group) (quorate_backup_archive_lag_seconds unless ignoring (state) quorate_backup_status{state="degraded"} == 1)
          > min by (group) (quorate_backup_rpo_objective_seconds)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: WAL has waited {{ $value | humanizeDuration }} to be archived"
          description: "A restore would miss its RPO, and WAL is filling the primary's disk."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratearchivelag
      - alert: QuorateArchiveHole
        expr: max by (group, repo) (quorate_backup_archive_broken) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.group }}: repository {{ $labels.repo }} cannot restore the present"
          description: "Its WAL archive has a hole after the newest backup, or it belongs to another cluster."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratearchivehole
      - alert: QuorateBackupProblem
        expr: |
          max by (group) (quorate_backup_status{state="healthy"}) == 0
          unless on (group) ALERTS{alertname=~"QuorateBackupTooOld|QuorateArchiveLag|QuorateArchiveHole"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }}: the backup check is not healthy"
          description: "There is no backup, a repository is unusable, or a member is not set up. Run `quorate status` for the reason."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratebackupproblem

  - name: quorate-checks
    rules:
      # The severity of a check's alert in each state: the configured one if it is unhealthy, and otherwise at most warning.
      # An agent that does not export quorate_check_info gets warning. A silenced check has no severity, and therefore no alert.
      - record: quorate:check_severity:info
        expr: |
          (
            quorate_check_info * ignoring (severity, state) group_left (state) group without () (quorate_check_status{state="unhealthy"})
            or label_replace(quorate_check_info{severity="info"}, "state", "degraded", "", "")
            or label_replace(quorate_check_info{severity="info"}, "state", "unknown", "", "")
            or ignoring (severity) label_replace(group without () (quorate_check_status{state!="healthy"}), "severity", "warning", "", "")
          )
          unless on (job, instance, check) quorate_check_silenced
      # When each critical check was last scraped. The series outlives its agent: for as long as the target is down, or for a day if it is gone.
      - record: quorate:critical_check_seen:timestamp
        expr: |
          timestamp(quorate_check_info{severity="critical"}) unless on (job, instance, check) quorate_check_silenced
          or (
            (quorate:critical_check_seen:timestamp > time() - 86400 or quorate:critical_check_seen:timestamp and on (job, instance) up)
            unless on (job, instance) (up == 1 or quorate_check_info)
          )
      # The critical checks of lost agents, except those that other agents have taken over from a target that is gone.
      - record: quorate:critical_check_lost:timestamp
        expr: |
          quorate:critical_check_seen:timestamp and on (job, instance) up == 0
          or quorate:critical_check_seen:timestamp unless on (job, check) quorate_check_info
      - alert: QuorateChecksNotRun
        expr: count by (job, instance) (quorate:critical_check_lost:timestamp unless on (job, check) quorate_check_info)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is unreachable, and no agent runs {{ $value }} of its critical checks"
          description: "The agent is down or no longer scraped, so a failure of what these checks test would go unnoticed."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratechecksnotrun
      # The second line keeps a critical alert firing when its agent is lost. The rest keeps any alert firing while its check is unknown, as
      # after a restart, unless it is skipped here because its service runs on another node.
      - alert: QuorateCheckUnhealthy
        expr: |
          quorate:check_severity:info{state="unhealthy"} and ignoring (severity) quorate_check_status == 1
          or max without (alertname, alertstate) (ALERTS{alertname="QuorateCheckUnhealthy", alertstate="firing"}) and on (job, instance, check) quorate:critical_check_lost:timestamp
          or max without (alertname, alertstate) (ALERTS{alertname="QuorateCheckUnhealthy", alertstate="firing"})
            and on (job, instance, check) quorate_check_status{state="unknown"} == 1
            unless on (job, instance, check) quorate_check_silenced
            unless on (job, instance, check) (quorate_check_cause{cause="required_check_unhealthy"} and on (job, check) quorate_check_status{state="healthy"} == 1)
        for: 1m
        annotations:
          # The cause is not a label, because a change of cause would then restart the alert.
          summary: &state_and_causes >-
            {{ $labels.check }} on {{ $labels.instance }} is {{ $labels.state }}
            {{- $causes := printf "group by (cause) (quorate_check_cause{job=%q, instance=%q, check=%q})" $labels.job $labels.instance $labels.check }}
            {{- range $i, $_ := query $causes | sortByLabel "cause" }}{{ if $i }},{{ else }}:{{ end }} {{ reReplaceAll "_" " " .Labels.cause }}{{ end }}
            {{- if printf "quorate:critical_check_lost:timestamp{job=%q, instance=%q, check=%q}" $labels.job $labels.instance $labels.check | query }} (last known state; its agent is unreachable){{ end }}
          description: "The check has failed several times in a row. Run `quorate check` on the node for details."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckunhealthy
      - alert: QuorateCheckDegraded
        expr: quorate:check_severity:info{state="degraded"} and ignoring (severity) quorate_check_status == 1
        for: 2m
        annotations:
          summary: *state_and_causes
          description: "The target responds, but has a problem or is close to a limit. Run `quorate check` on the node for details."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckdegraded
      - alert: QuorateCheckUnknown
        expr: |
          quorate:check_severity:info{state="unknown"} and ignoring (severity) quorate_check_status == 1
          unless on (job, instance, check) quorate_check_cause{cause="required_check_unhealthy"}
        for: 2m
        annotations:
          summary: *state_and_causes
          description: "The check cannot probe its target, so a failure would go unnoticed. Run `quorate check` on the node for details."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckunknown
      # The window for the severity is longer than `for`, so that a change of severity cannot keep the alert pending.
      - alert: QuorateCheckUnstable
        expr: |
          max without (state) (
            quorate:check_severity:info{state="unhealthy"} and ignoring (severity) max_over_time(quorate_check_status{state="unhealthy"}[15m]) == 1
            or ignoring (severity, state) quorate:check_severity:info{state="degraded"}
          )
          and on (job, instance, check) avg_over_time(quorate_check_status{state="healthy"}[2m]) < 0.5
          unless on (job, instance, check) last_over_time(quorate_check_cause{cause="required_check_unhealthy"}[2m])
          unless on (job, instance, check) last_over_time(quorate_check_silenced[2m])
          unless on (job, instance, check) last_over_time(ALERTS{alertname=~"QuorateCheck(Unhealthy|Degraded|Unknown)", alertstate="firing"}[2m])
          or max without (alertname, alertstate) (ALERTS{alertname="QuorateCheckUnstable", alertstate="firing", severity="critical"}) and on (job, instance, check) quorate:critical_check_lost:timestamp
        for: 3m
        annotations:
          summary: >-
            {{ $labels.check }} on {{ $labels.instance }} keeps changing its state
            {{- $causes := printf "group by (cause) (last_over_time(quorate_check_cause{job=%q, instance=%q, check=%q}[5m]))" $labels.job $labels.instance $labels.check }}
            {{- range $i, $_ := query $causes | sortByLabel "cause" }}{{ if $i }},{{ else }}:{{ end }} {{ reReplaceAll "_" " " .Labels.cause }}{{ end }}
          description: "The check is not healthy most of the time, but stays in no state for long. Run `quorate check` on the node for details."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckunstable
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
          unless on (instance, check) quorate_check_status{state=~"unhealthy|unknown"} == 1
          unless on (job, instance, check) quorate_check_silenced
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }}: {{ $value | humanizePercentage }} of its runs fail"
          description: "The check fails often, but not enough times in a row to become unhealthy."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckflaps
      - alert: QuorateGateClosed
        expr: max by (gate) (quorate_gate_open) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "gate {{ $labels.gate }} has been closed for five minutes"
          description: "No agent reports the gate as open. Deployments and jobs that wait for it are blocked."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorategateclosed

  # Events that leave a check healthy.
  - name: quorate-servers
    rules:
      - alert: QuorateServerRestarted
        expr: |
          (time() - quorate_postgres_start_timestamp_seconds < 300 or quorate_redis_uptime_seconds < 300)
          unless on (job, instance, check) last_over_time(quorate_check_silenced[5m])
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }}: the server has restarted"
          description: "The server started within the last five minutes. If that was not planned, read its log."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateserverrestarted
      - alert: QuoratePostgresDeadlocks
        expr: |
          increase(quorate_postgres_deadlocks_total[10m]) > 5
          unless on (job, instance, check) last_over_time(quorate_check_silenced[10m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }}: repeated deadlocks in the database {{ $labels.database }}"
          description: "Postgres has aborted more than five transactions in ten minutes to resolve deadlocks."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratepostgresdeadlocks
      - alert: QuorateRedisRejectsConnections
        expr: |
          increase(quorate_redis_rejected_connections_total[10m]) > 0
          unless on (job, instance, check) last_over_time(quorate_check_silenced[10m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }}: Redis has rejected connections"
          description: "Redis reached maxclients within the last ten minutes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateredisrejectsconnections

  # docs/metrics.md#forecasts explains these rules. After a change, measure them again with `python -m tests.forecasts`.
  - name: quorate-forecasts
    interval: 2m
    rules:
      # The time left, if the lowest value fell in three consecutive windows, and even the smallest fall would use up the rest in time.
      # The last line excludes a cycle that was seen before or, in the longest window, a resource that has just been enlarged.
      - record: quorate:runs_out_within:seconds
        labels: {within: 3h}
        expr: |
          30 * 60 * min_over_time(quorate_headroom_ratio[30m]) / (min_over_time(quorate_headroom_ratio[30m] offset 30m) - min_over_time(quorate_headroom_ratio[30m]))
          and min_over_time(quorate_headroom_ratio[30m]) < 5 * (min_over_time(quorate_headroom_ratio[30m] offset 30m) - min_over_time(quorate_headroom_ratio[30m]))
          and min_over_time(quorate_headroom_ratio[30m]) < 5 * (min_over_time(quorate_headroom_ratio[30m] offset 60m) - min_over_time(quorate_headroom_ratio[30m] offset 30m))
          and min_over_time(quorate_headroom_ratio[30m]) < 5 * (min_over_time(quorate_headroom_ratio[30m] offset 90m) - min_over_time(quorate_headroom_ratio[30m] offset 60m))
          and (quorate_headroom_ratio < 0.8 * min_over_time(quorate_headroom_ratio[7d] offset 6h) or quorate_headroom_ratio < 0.05)
      - record: quorate:runs_out_within:seconds
        labels: {within: 18h}
        expr: |
          4 * 3600 * min_over_time(quorate_headroom_ratio[4h]) / (min_over_time(quorate_headroom_ratio[4h] offset 4h) - min_over_time(quorate_headroom_ratio[4h]))
          and min_over_time(quorate_headroom_ratio[4h]) < 4.5 * (min_over_time(quorate_headroom_ratio[4h] offset 4h) - min_over_time(quorate_headroom_ratio[4h]))
          and min_over_time(quorate_headroom_ratio[4h]) < 4.5 * (min_over_time(quorate_headroom_ratio[4h] offset 8h) - min_over_time(quorate_headroom_ratio[4h] offset 4h))
          and min_over_time(quorate_headroom_ratio[4h]) < 4.5 * (min_over_time(quorate_headroom_ratio[4h] offset 12h) - min_over_time(quorate_headroom_ratio[4h] offset 8h))
          and (quorate_headroom_ratio < 0.8 * min_over_time(quorate_headroom_ratio[7d] offset 6h) or quorate_headroom_ratio < 0.05)
      - record: quorate:runs_out_within:seconds
        labels: {within: 2d}
        expr: |
          24 * 3600 * min_over_time(quorate_headroom_ratio[1d]) / (min_over_time(quorate_headroom_ratio[1d] offset 1d) - min_over_time(quorate_headroom_ratio[1d]))
          and min_over_time(quorate_headroom_ratio[1d]) < 2 * (min_over_time(quorate_headroom_ratio[1d] offset 1d) - min_over_time(quorate_headroom_ratio[1d]))
          and min_over_time(quorate_headroom_ratio[1d]) < 2 * (min_over_time(quorate_headroom_ratio[1d] offset 2d) - min_over_time(quorate_headroom_ratio[1d] offset 1d))
          and min_over_time(quorate_headroom_ratio[1d]) < 2 * (min_over_time(quorate_headroom_ratio[1d] offset 3d) - min_over_time(quorate_headroom_ratio[1d] offset 2d))
          and quorate_headroom_ratio < max_over_time(quorate_headroom_ratio[1d] offset 1d)
      - record: quorate:runs_out:seconds
        expr: |
          min without (within) (
            quorate:runs_out_within:seconds{within="3h"}
            or ignoring (within) quorate:runs_out_within:seconds{within="18h"}
            or ignoring (within) quorate:runs_out_within:seconds{within="2d"}
          )
      # A forecast is kept for 30 minutes, so that uneven growth does not resolve the alert and raise it again.
      - alert: QuorateRunsOut
        expr: |
          last_over_time(quorate:runs_out_within:seconds{within="3h"}[30m]) / 60
          * on (job, instance, check) group_left (severity) quorate:check_severity:info{state="unhealthy"}
        labels: {within: 3h}
        annotations:
          summary: >-
            {{ $labels.check }} on {{ $labels.instance }} runs out of {{ reReplaceAll "_" " " $labels.resource }}
            in about {{ printf "%.0f" $value }} min at the present rate
          description: &runs_out "The free share has fallen steadily. Find what consumes the resource, or enlarge it."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoraterunsout
      - alert: QuorateRunsOut
        expr: |
          last_over_time(quorate:runs_out_within:seconds{within!="3h"}[30m]) / 3600
          * on (job, instance, check) group_left (severity) quorate:check_severity:info{state="degraded"}
        annotations:
          summary: >-
            {{ $labels.check }} on {{ $labels.instance }} runs out of {{ reReplaceAll "_" " " $labels.resource }}
            in about {{ printf "%.2g" $value }} h at the present rate
          description: *runs_out
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoraterunsout

      - record: quorate:check_duration:mean5m
        expr: rate(quorate_check_duration_seconds_sum[5m]) / (rate(quorate_check_duration_seconds_count[5m]) > 0)
      - record: quorate:check_duration:floor30m
        expr: min_over_time(quorate:check_duration:mean5m[30m])
      # The baseline is the slowest half hour within two hours of this time of day, on each of the last seven days.
      - alert: QuorateCheckSlower
        expr: |
          quorate:check_duration:floor30m > 0.01 > 1.5 * max_over_time(quorate:check_duration:floor30m[4h] offset 22h)
          unless quorate:check_duration:floor30m <= 1.5 * max_over_time(quorate:check_duration:floor30m[4h] offset 1d22h)
          unless quorate:check_duration:floor30m <= 1.5 * max_over_time(quorate:check_duration:floor30m[4h] offset 2d22h)
          unless quorate:check_duration:floor30m <= 1.5 * max_over_time(quorate:check_duration:floor30m[4h] offset 3d22h)
          unless quorate:check_duration:floor30m <= 1.5 * max_over_time(quorate:check_duration:floor30m[4h] offset 4d22h)
          unless quorate:check_duration:floor30m <= 1.5 * max_over_time(quorate:check_duration:floor30m[4h] offset 5d22h)
          unless quorate:check_duration:floor30m <= 1.5 * max_over_time(quorate:check_duration:floor30m[4h] offset 6d22h)
          unless on (job, instance, check) quorate_check_silenced
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.check }} on {{ $labels.instance }} is slower than usual: at least {{ $value | humanizeDuration }} for half an hour"
          description: "The check takes over 1.5 times as long as at this time of day on any of the last seven days."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckslower

  - name: quorate-cloudspaces
    rules:
      - alert: QuorateAllCloudspacesDown
        expr: |
          count(max by (check) (quorate_check_status{kind="cloudspace", level="readiness", state="unhealthy"}) == 1)
          == count(count by (check) (quorate_check_status{kind="cloudspace", level="readiness", state="unhealthy"})) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "all {{ $value }} Kubernetes clusters are down"
          description: "Every monitored Kubernetes cluster (cloudspace) is unhealthy, so none can take over from another."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateallcloudspacesdown
      - alert: QuorateCloudspaceUnknown
        expr: |
          max by (check) (
            quorate_check_status{kind="cloudspace", level="readiness", state="unknown"}
            unless on (job, instance, check) quorate_check_cause{cause="required_check_unhealthy"}
            unless on (job, instance, check) quorate_check_silenced
          ) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }}: the state of the Kubernetes cluster has been unknown for ten minutes"
          description: "At least one node cannot query the cluster. The credentials have expired or lack read permission, or the provider's API is not responding."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspaceunknown
      - alert: QuorateCloudspaceBelowMin
        expr: |
          min by (check) (quorate_cloudspace_nodes_below_min{level="readiness"}) > 0
          unless on (check) quorate_check_silenced
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }} is {{ $value }} nodes short of min_nodes"
          description: "A node pool has had fewer ready nodes than min_nodes for 15 minutes."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspacebelowmin
      - alert: QuorateCloudspaceAccessEnds
        expr: |
          min by (check) (quorate_cloudspace_access_ends_timestamp_seconds) - time() < 6 * 3600
          unless on (check) quorate_check_silenced
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.check }}: the cluster credentials expire in {{ $value | humanizeDuration }}"
          description: "The credentials in this check's kubeconfig expire within six hours."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspaceaccessends

  - name: quorate-jobs
    rules:
      - alert: QuorateJobFailed
        expr: max by (subject, kind) (quorate_job_last_failed{kind=~"backup|.+-drill"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }}: the last {{ $labels.kind }} failed"
          description: "Run `quorate job list {{ $labels.subject }}` to see why."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratejobfailed
      - alert: QuorateJobOverdue
        expr: max by (subject, kind) (quorate_job_overdue) == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }}: the scheduled {{ $labels.kind }} has not succeeded twice in a row"
          description: "Run `quorate job list {{ $labels.subject }}` to see why."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratejoboverdue

  - name: quorate-traffic
    rules:
      - alert: QuorateTrafficOutage
        expr: max by (traffic) (quorate_traffic_outage) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.traffic }}: clients get errors"
          description: "A proxy cannot serve them, or sends them to an unhealthy side. Run `quorate traffic {{ $labels.traffic }}`."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratetrafficoutage
      - alert: QuorateTrafficDiffers
        expr: max by (traffic, proxy) (quorate_traffic_differs) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.traffic }}: the proxy on {{ $labels.proxy }} may not have the wanted weights"
          description: "It may send clients to the wrong side. Run `quorate traffic {{ $labels.traffic }}` to see why."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratetrafficdiffers

  - name: quorate-agents
    rules:
      - alert: QuorateNoAgents
        expr: absent(up{job="quorate"} == 1) and absent(quorate_build_info)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus scrapes no quorate agent"
          description: "All agents are down or have left service discovery, so no other alert of quorate can begin."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenoagents
      - alert: QuorateAgentDown
        expr: up{job="quorate"} == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "the agent on {{ $labels.instance }} is unreachable"
          description: "Without its agent the node cannot vote. If it is the primary, it is fenced when its lease expires."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateagentdown
      - alert: QuorateCoordinationDown
        expr: quorate_coordination_up == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the coordinator"
          description: "The agent cannot read from or write to the coordinator."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecoordinationdown
      - alert: QuorateCommandsFail
        expr: sum by (instance, action) (increase(quorate_action_duration_seconds_count{outcome!="done"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.action }} on {{ $labels.instance }} failed {{ $value | humanize }} times in 15 minutes"
          description: "An action of the agent keeps failing. See the command.failed events in its log."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecommandsfail
      - alert: QuorateRemediationAsks
        expr: max(quorate_remediation_runs{state="asks"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} remediations are waiting for approval"
          description: "An alert triggered a remediation that needs an operator's approval. Run `quorate remediation list`."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateremediationasks
      - alert: QuorateRemediationsPaused
        expr: max(quorate_remediations_paused) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "remediations have been paused for a day"
          description: "No remediation runs until an operator runs `quorate remediation resume`."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateremediationspaused
      - alert: QuorateReloadFailed
        expr: quorate_config_last_reload_successful == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to reload its configuration"
          description: "The agent rejected the changed configuration file and still uses the previous one."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratereloadfailed
      - alert: QuorateNotificationsFail
        expr: increase(quorate_notifications_failed_total[15m]) > 0 unless increase(quorate_notifications_sent_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot deliver notifications to {{ $labels.channel }}"
          description: "All recent notifications and heartbeats from this node to the channel have failed."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenotificationsfail
      - alert: QuorateVersionsDiffer
        expr: count(count by (version) (quorate_build_info)) > 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} different agent versions are running"
          description: "An upgrade was not completed."
          runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateversionsdiffer
