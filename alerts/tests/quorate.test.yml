# promtool test rules alerts/tests/*.test.yml: each alert fires on what it is for, and is silent on a group that is well.
rule_files: [../quorate.rules.yml]
evaluation_interval: 15s
tests:
  - name: a group that is well is silent
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="pg1"}', values: "1x400"}
      - {series: 'quorate_build_info{instance="pg1", version="0.1.0"}', values: "1x400"}
      - {series: 'quorate_group_is_leader{group="pg-main", instance="pg1"}', values: "1x400"}
      - {series: 'quorate_group_is_leader{group="pg-main", instance="pg2"}', values: "0x400"}
      - {series: 'quorate_failover_possible{group="pg-main", instance="pg1"}', values: "1x400"}
      - {series: 'quorate_failovers_total{group="pg-main", instance="pg1", reason="crashed", outcome="done"}', values: "3x400"}
      - {series: 'quorate_group_epoch{group="pg-main", instance="pg1"}', values: "3x400"}
      - {series: 'quorate_group_epoch{group="pg-main", instance="pg2"}', values: "3x400"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg1", situation="leading"}', values: "1x400"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg1", situation="late"}', values: "0x400"}
      - {series: 'quorate_watchdog_armed{group="pg-main", instance="pg1"}', values: "1x400"}
      - {series: 'quorate_watchdog_armed{group="pg-main", instance="pg2"}', values: "0x400"}
      - {series: 'quorate_route_present{group="pg-main", instance="pg1", route="vip 192.0.2.100"}', values: "1x400"}
      - {series: 'quorate_route_present{group="pg-main", instance="pg2", route="vip 192.0.2.100"}', values: "0x400"}
      - {series: 'quorate_route_conflict{group="pg-main", instance="pg1", route="vip 192.0.2.100"}', values: "0x400"}
      - {series: 'quorate_group_member_healthy{group="pg-main", instance="pg1", member="pg2"}', values: "1x400"}
      - {series: 'quorate_replication_lag_bytes{group="pg-main", instance="pg1", member="pg2"}', values: "4096x400"}
      - {series: 'quorate_check_status{check="a", instance="pg1", state="unhealthy"}', values: "0x400"}
      - {series: 'quorate_check_last_run_timestamp_seconds{check="a", instance="pg1"}', values: "0+15x400"}
      - {series: 'quorate_check_interval_seconds{check="a", instance="pg1"}', values: "5x400"}
      - {series: 'quorate_check_last_run_timestamp_seconds{check="hourly", instance="pg1"}', values: "0x239 3600x160"}
      - {series: 'quorate_check_interval_seconds{check="hourly", instance="pg1"}', values: "3600x400"}
      - {series: 'quorate_check_runs_total{check="a", instance="pg1"}', values: "0+3x400"}
      - {series: 'quorate_check_failures_total{check="a", instance="pg1"}', values: "0x400"}
      - {series: 'quorate_gate_open{gate="ha", instance="pg1"}', values: "1x400"}
      - {series: 'quorate_gate_open{gate="ha", instance="pg2"}', values: "0x400"}
      - {series: 'quorate_check_status{check="east", kind="cloudspace", level="readiness", state="unhealthy", instance="pg1"}', values: "0x400"}
      - {series: 'quorate_check_status{check="east", kind="cloudspace", level="readiness", state="unknown", instance="pg1"}', values: "0x400"}
      - {series: 'quorate_cloudspace_nodes_below_min{check="east", level="readiness", instance="pg1"}', values: "0x400"}
      - {series: 'quorate_cloudspace_access_ends_timestamp_seconds{check="east", level="deep", instance="pg1"}', values: "86400x400"}
      - {series: 'quorate_coordination_up{instance="pg1"}', values: "1x400"}
      - {series: 'quorate_config_last_reload_successful{instance="pg1"}', values: "1x400"}
      - {series: 'quorate_group_writable{group="pg-main", instance="pg1"}', values: "1x400"}
      - {series: 'quorate_group_writable{group="pg-main", instance="cut-off"}', values: "0x400"}
    promql_expr_test:
      - {expr: 'ALERTS{alertname=~"Quorate.+"}', eval_time: 95m, exp_samples: []}

  - name: nobody takes writes
    interval: 5s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_writable{group="pg-main", instance="pg1"}', values: "1x12 0x60"}
      - {series: 'quorate_group_writable{group="pg-main", instance="pg2"}', values: "1x12 0x60"}
      - {series: 'quorate_config_last_reload_successful{instance="pg1"}', values: "0x60"}
    alert_rule_test:
      - {alertname: QuorateNoWrites, eval_time: 1m, exp_alerts: []}
      - alertname: QuorateNoWrites
        eval_time: 1m30s
        exp_alerts:
          - exp_labels: {severity: critical, group: pg-main}
            exp_annotations:
              summary: "pg-main: write outage"
              description: "No member accepts writes, according to the services themselves. This also fires during a pause, with a full disk, and for groups managed by Sentinel. Run `quorate status`."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenowrites
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="QuorateNoWrites"}', value: 1}
          - {labels: '{alertname="QuorateReloadFailed"}', value: 1}

  - name: refused writes are reported with their cause
    interval: 5s
    input_series:
      - {series: 'quorate_group_writable{group="cache", instance="r1"}', values: "0x60"}
      - {series: 'quorate_group_writes_refused{group="cache", instance="r1", cause="out_of_memory"}', values: "1x60"}
      - {series: 'quorate_group_writes_refused{group="cache", instance="r1", cause="cannot_save"}', values: "0x60"}
      - {series: 'quorate_group_writes_refused{group="other", instance="r1", cause="read_only"}', values: "1x60"}
    alert_rule_test:
      - alertname: QuorateNoWrites
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, group: cache}
            exp_annotations:
              summary: "cache: write outage (out_of_memory)"
              description: "No member accepts writes, according to the services themselves. This also fires during a pause, with a full disk, and for groups managed by Sentinel. Run `quorate status`."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenowrites

  - name: a replay backlog
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_replay_lag_bytes{group="pg-main", member="pg2", instance="pg1"}', values: "100000000x20"}
      - {series: 'quorate_replay_lag_bytes{group="pg-main", member="pg3", instance="pg1"}', values: "100000000x4 0x16"}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="QuorateReplayLag", member="pg2"}', value: 1}

  - name: a channel that takes nothing, and one that misses a message
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_notifications_failed_total{channel="ops", instance="pg1"}', values: "0 1 2 3 4+0x20"}
      - {series: 'quorate_notifications_sent_total{channel="ops", instance="pg1"}', values: "3x30"}
      - {series: 'quorate_notifications_failed_total{channel="mail", instance="pg1"}', values: "0 1 1x30"}
      - {series: 'quorate_notifications_sent_total{channel="mail", instance="pg1"}', values: "0 0 1x30"}
    promql_expr_test:
      - expr: 'count by (alertname, channel) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateNotificationsFail", channel="ops"}', value: 1}

  - name: leadership
    interval: 15s
    input_series:
      - {series: 'quorate_group_is_leader{group="two", instance="pg1"}', values: "1x60"}
      - {series: 'quorate_group_is_leader{group="two", instance="pg2"}', values: "1x60"}
      - {series: 'quorate_group_is_leader{group="none", instance="pg1"}', values: "0x60"}
      - {series: 'quorate_failover_possible{group="none", instance="pg1"}', values: "0x60"}
      - {series: 'quorate_group_epoch{group="two", instance="pg1"}', values: "3x60"}
      - {series: 'quorate_group_epoch{group="two", instance="pg2"}', values: "2x60"}
      - {series: 'quorate_failovers_total{group="two", instance="pg1", reason="crashed", outcome="done"}', values: "0x10 0+1x30"}
      - {series: 'quorate_failovers_total{group="two", instance="pg1", reason="crashed", outcome="failed"}', values: "0x10 1x50"}
    alert_rule_test:
      - alertname: QuorateTwoLeaders
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, group: two}
            exp_annotations: {summary: "two: possible split brain, 2 nodes claim the lease", description: "More than one agent has reported itself as the leader of this group for longer than a scrape interval.", runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratetwoleaders}
      - alertname: QuorateNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, group: none}
            exp_annotations: {summary: "none: no leader", description: "No node holds a valid lease.", runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratenoleader}
      - {alertname: QuorateNoFailoverPossible, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", group=~"two|none"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateTwoLeaders"}', value: 1}
          - {labels: '{alertname="QuorateNoLeader"}', value: 1}
          - {labels: '{alertname="QuorateNoFailoverPossible"}', value: 1}
          - {labels: '{alertname="QuorateEpochsDiffer"}', value: 1}
          - {labels: '{alertname="QuorateFailover"}', value: 1}
          - {labels: '{alertname="QuorateFailoverFailed"}', value: 1}
          - {labels: '{alertname="QuorateFailsOverTooOften"}', value: 1}

  - name: situations
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg1", situation="went_back"}', values: "1x20"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg2", situation="stray_primary"}', values: "1x20"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg3", situation="rejoining"}', values: "1x20"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg4", situation="paused"}', values: "1x20"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg5", situation="vetoed"}', values: "1x20"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg6", situation="force_held"}', values: "1x20"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="QuorateNeedsAPerson"}', value: 1}
          - {labels: '{alertname="QuorateWritableWithoutLease"}', value: 1}
          - {labels: '{alertname="QuorateVetoed"}', value: 1}
          - {labels: '{alertname="QuorateForcedTakeoversHeld"}', value: 1}

  - name: fences
    interval: 15s
    input_series:
      - {series: 'quorate_group_is_leader{group="pg-main", instance="pg1"}', values: "1x60"}
      - {series: 'quorate_watchdog_armed{group="pg-main", instance="pg1"}', values: "0x60"}
      - {series: 'quorate_fences_total{group="pg-main", instance="pg1", layer="watchdog"}', values: "0x20 1x40"}
      - {series: 'quorate_lease_renewal_seconds_bucket{group="pg-main", instance="pg1", le="1"}', values: "0x60"}
      - {series: 'quorate_lease_renewal_seconds_bucket{group="pg-main", instance="pg1", le="2.5"}', values: "0+15x60"}
      - {series: 'quorate_lease_renewal_seconds_bucket{group="pg-main", instance="pg1", le="+Inf"}', values: "0+15x60"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", group="pg-main"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateWatchdogNotArmed"}', value: 1}
          - {labels: '{alertname="QuorateFenced"}', value: 1}
          - {labels: '{alertname="QuorateRenewalSlow"}', value: 1}

  - name: failsafe
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_failsafe_active{group="pg-main", instance="pg1"}', values: "1x20"}
      - {series: 'quorate_failsafe_active{group="pg-main", instance="pg2"}', values: "0x20"}
      - {series: 'quorate_failsafe_active{group="election", instance="pg1"}', values: "0 1 0x20"}
    promql_expr_test:
      - expr: count by (alertname, group, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="QuorateFailsafe", group="pg-main", instance="pg1"}', value: 1}

  - name: commits wait
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_sync_wait_seconds{group="pg-main", instance="pg1"}', values: "0 0 2 17 32"}
      - {series: 'quorate_sync_wait_seconds{group="election", instance="pg1"}', values: "0 0 2 0 2"}
    promql_expr_test:
      - expr: count by (alertname, group, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="QuorateCommitsWait", group="pg-main", instance="pg1"}', value: 1}

  - name: routes
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_is_leader{group="pg-main", instance="pg1"}', values: "1x60"}
      - {series: 'quorate_route_present{group="pg-main", instance="pg1", route="vip a"}', values: "1x60"}
      - {series: 'quorate_route_present{group="pg-main", instance="pg2", route="vip a"}', values: "1x60"}
      - {series: 'quorate_route_present{group="pg-main", instance="pg1", route="vip b"}', values: "0x60"}
      - {series: 'quorate_route_conflict{group="pg-main", instance="pg1", route="vip b"}', values: "1x60"}
    promql_expr_test:
      - expr: count by (alertname, route) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="QuorateRouteConflict", route="vip b"}', value: 1}
          - {labels: '{alertname="QuorateRouteTwice", route="vip a"}', value: 1}
          - {labels: '{alertname="QuorateRouteMissing", route="vip b"}', value: 1}

  - name: signposts
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_is_leader{group="pg-main", instance="pg1"}', values: "1x60"}
      - {series: 'quorate_signpost_points_here{group="pg-main", instance="pg1", signpost="dns a"}', values: "1x60"}
      - {series: 'quorate_signpost_points_here{group="pg-main", instance="pg1", signpost="dns b"}', values: "0x60"}
      - {series: 'quorate_signpost_points_here{group="other", instance="pg1", signpost="dns c"}', values: "0x60"}
      - {series: 'quorate_circuit_state{instance="pg1", target="dns a", state="open"}', values: "0x60"}
      - {series: 'quorate_circuit_state{instance="pg1", target="dns b", state="open"}', values: "1 1 1 0 1 1 1 0 1 1 1 0 1 1 1 0 1 1 1 0"}
      - {series: 'quorate_circuit_state{instance="pg1", target="dns b", state="half_open"}', values: "0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1 0 0 0 1"}
    promql_expr_test:
      - expr: count by (alertname, signpost, target) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="QuorateSignpostElsewhere", signpost="dns b"}', value: 1}
          - {labels: '{alertname="QuorateCircuitOpen", target="dns b"}', value: 1}

  - name: members and checks
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_member_healthy{group="pg-main", instance="pg1", member="pg2"}', values: "0x200"}
      - {series: 'quorate_group_member_healthy{group="pg-main", instance="pg1", member="pg3"}', values: "0x200"}
      - {series: 'quorate_group_member_healthy{group="pg-main", instance="pg3", member="pg3"}', values: "1x200"}
      - {series: 'quorate_replication_lag_bytes{group="pg-main", instance="pg1", member="pg2"}', values: "70000000x200"}
      - {series: 'quorate_check_status{check="down", instance="pg1", state="unhealthy"}', values: "1x200"}
      - {series: 'quorate_check_status{check="flaps", instance="pg1", state="unhealthy"}', values: "0x200"}
      - {series: 'quorate_check_last_run_timestamp_seconds{check="silent", instance="pg1"}', values: "0x200"}
      - {series: 'quorate_check_interval_seconds{check="silent", instance="pg1"}', values: "5x200"}
      - {series: 'quorate_check_runs_total{check="flaps", instance="pg1"}', values: "0+10x200"}
      - {series: 'quorate_check_failures_total{check="flaps", instance="pg1"}', values: "0+3x200"}
      - {series: 'quorate_check_runs_total{check="down", instance="pg1"}', values: "0+10x200"}
      - {series: 'quorate_check_failures_total{check="down", instance="pg1"}', values: "0+10x200"}
    promql_expr_test:
      - expr: count by (alertname, member, check) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="QuorateMemberUnhealthy", member="pg2"}', value: 1}
          - {labels: '{alertname="QuorateReplicationLag", member="pg2"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="down"}', value: 1}
          - {labels: '{alertname="QuorateCheckSilent", check="silent"}', value: 1}
          - {labels: '{alertname="QuorateCheckFlaps", check="flaps"}', value: 1}

  - name: gates
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_gate_open{gate="ha", instance="pg1"}', values: "1x20 0x40"}
      - {series: 'quorate_gate_open{gate="ha", instance="pg2"}', values: "1x20 0x40"}
    alert_rule_test:
      - {alertname: QuorateGateClosed, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateGateClosed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, gate: ha}
            exp_annotations:
              summary: "gate ha has been closed for five minutes"
              description: "No agent reports the gate as open. Deployments and jobs that wait for it are blocked."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorategateclosed
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="QuorateGateClosed"}', value: 1}]

  - name: cloudspaces
    interval: 15s
    input_series:
      - {series: 'quorate_check_status{check="east", kind="cloudspace", level="readiness", state="unhealthy", instance="pg1"}', values: "0x20 1x60"}
      - {series: 'quorate_check_status{check="west", kind="cloudspace", level="readiness", state="unhealthy", instance="pg1"}', values: "0x40 1x60"}
      - {series: 'quorate_check_status{check="east", kind="cloudspace", level="readiness", state="unhealthy", instance="pg2"}', values: "0x100"}
      - {series: 'quorate_check_status{check="silent", kind="cloudspace", level="deep", state="unhealthy", instance="pg1"}', values: "0x100"}
      - {series: 'quorate_check_status{check="silent", kind="cloudspace", level="readiness", state="unknown", instance="pg1"}', values: "1x100"}
      - {series: 'quorate_check_status{check="silent", kind="cloudspace", level="readiness", state="unknown", instance="pg2"}', values: "1x100"}
      - {series: 'quorate_cloudspace_nodes_below_min{check="east", level="readiness", instance="pg1"}', values: "2x100"}
      - {series: 'quorate_cloudspace_nodes_below_min{check="east", level="readiness", instance="pg2"}', values: "2x100"}
      - {series: 'quorate_cloudspace_nodes_below_min{check="west", level="readiness", instance="pg1"}', values: "0x100"}
      - {series: 'quorate_cloudspace_access_ends_timestamp_seconds{check="east", level="deep", instance="pg1"}', values: "22200x100"}
    alert_rule_test:
      - {alertname: QuorateAllCloudspacesDown, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateAllCloudspacesDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "all 2 Kubernetes clusters are down", description: "Every monitored Kubernetes cluster (cloudspace) is unhealthy, so none can take over from another.", runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quorateallcloudspacesdown}
      - alertname: QuorateCloudspaceUnknown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, check: silent}
            exp_annotations:
              summary: "silent: the state of the Kubernetes cluster has been unknown for ten minutes"
              description: "At least one node cannot query the cluster. The credentials have expired or lack read permission, or the provider's API is not responding."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspaceunknown
      - {alertname: QuorateCloudspaceBelowMin, eval_time: 14m, exp_alerts: []}
      - alertname: QuorateCloudspaceBelowMin
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, check: east}
            exp_annotations: {summary: "east is 2 nodes short of min_nodes", description: "A node pool has had fewer ready nodes than min_nodes for 15 minutes.", runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspacebelowmin}
      - {alertname: QuorateCloudspaceAccessEnds, eval_time: 9m, exp_alerts: []}
      - alertname: QuorateCloudspaceAccessEnds
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, check: east}
            exp_annotations:
              summary: "east: the cluster credentials expire in 5h 50m 0s"
              description: "The credentials in this check's kubeconfig expire within six hours."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecloudspaceaccessends
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname=~"Quorate(All)?Cloudspace.*"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateAllCloudspacesDown"}', value: 1}
          - {labels: '{alertname="QuorateCloudspaceUnknown"}', value: 1}
          - {labels: '{alertname="QuorateCloudspaceBelowMin"}', value: 1}
          - {labels: '{alertname="QuorateCloudspaceAccessEnds"}', value: 1}

  - name: all agents of a group are down
    interval: 15s
    input_series:
      - {series: 'quorate_group_writable{group="dead", instance="pg1"}', values: "1x20 stale"}
      - {series: 'quorate_group_writable{group="dead", instance="pg2"}', values: "1x20 stale"}
      - {series: 'quorate_group_writable{group="half", instance="pg2"}', values: "1x20 stale"}
      - {series: 'quorate_group_writable{group="half", instance="pg3"}', values: "1x200"}
      - {series: 'quorate_group_writable{group="removed", instance="pg3"}', values: "1x20 stale"}
      - {series: 'up{job="quorate", instance="pg1"}', values: "1x20 0x200"}
      - {series: 'up{job="quorate", instance="pg2"}', values: "1x20 0x200"}
      - {series: 'up{job="quorate", instance="pg3"}', values: "1x200"}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateGroupSilent", group="dead"}', value: 1}

  - name: agents
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'up{job="quorate", instance="pg1"}', values: "0x200"}
      - {series: 'quorate_coordination_up{instance="pg2"}', values: "0x200"}
      - {series: 'quorate_remediation_runs{instance="pg2", state="asks"}', values: "1x200"}
      - {series: 'quorate_remediation_runs{instance="pg2", state="open"}', values: "1x200"}
      - {series: 'quorate_action_duration_seconds_count{instance="pg2", action="rejoin_service", outcome="failed"}', values: "0+1x200"}
      - {series: 'quorate_action_duration_seconds_count{instance="pg2", action="renew_lease", outcome="done"}', values: "0+15x200"}
    promql_expr_test:
      - expr: count by (alertname, action) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="QuorateAgentDown"}', value: 1}
          - {labels: '{alertname="QuorateCoordinationDown"}', value: 1}
          - {labels: '{alertname="QuorateRemediationAsks"}', value: 1}
          - {labels: '{alertname="QuorateCommandsFail", action="rejoin_service"}', value: 1}

  - name: sentinel
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="torn", instance="r1", situation="disagreed"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="few", instance="r1", situation="unheard"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="even", instance="r1", situation="even"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="well", instance="r1", situation="agreed"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="well", instance="r1", situation="disagreed"}', values: "0x200"}
      - {series: 'quorate_sentinel_agrees{group="well", instance="r1", sentinel="192.0.2.21:26379"}', values: "0x200"}
      - {series: 'quorate_sentinel_agrees{group="well", instance="r1", sentinel="192.0.2.22:26379"}', values: "0x200"}
      - {series: 'quorate_sentinel_agrees{group="well", instance="r2", sentinel="192.0.2.22:26379"}', values: "1x200"}
    promql_expr_test:
      - expr: count by (alertname, group, sentinel) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="QuorateSentinelsDisagree", group="torn"}', value: 1}
          - {labels: '{alertname="QuorateSentinelNoQuorum", group="few"}', value: 1}
          - {labels: '{alertname="QuorateSentinelsMiscounted", group="even"}', value: 1}
          - {labels: '{alertname="QuorateSentinelSilent", group="well", sentinel="192.0.2.21:26379"}', value: 1}

  - name: a gap in the WAL archive
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_archive_gap{group="pg-main", member="pg2", instance="pg1"}', values: "0 1x4"}
      - {series: 'quorate_archive_gap{group="other", member="pg2", instance="pg1"}', values: "0x5"}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="QuorateArchiveGap", group="pg-main"}', value: 1}

  - name: a diverged member has its own alert
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_member_healthy{group="pg-main", member="pg1", instance="pg2"}', values: "0x12"}
      - {series: 'quorate_group_member_diverged{group="pg-main", member="pg1", instance="pg2"}', values: "1x12"}
      - {series: 'quorate_group_member_healthy{group="pg-main", member="pg3", instance="pg2"}', values: "0x12"}
      - {series: 'quorate_group_member_diverged{group="pg-main", member="pg3", instance="pg2"}', values: "0x12"}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="QuorateMemberDiverged", member="pg1"}', value: 1}
          - {labels: '{alertname="QuorateMemberUnhealthy", member="pg3"}', value: 1}
  - name: only a critical precondition that has failed for a minute alerts
    interval: 15s
    input_series:
      - {series: 'quorate_preconditions{instance="pg2", group="main", precondition="vip_link", severity="critical", state="failed"}', values: "1x20"}
      - {series: 'quorate_preconditions{instance="pg3", group="main", precondition="vip_link", severity="critical", state="accepted"}', values: "1x20"}
      - {series: 'quorate_preconditions{instance="pg1", group="main", precondition="vip_link", severity="critical", state="unknown"}', values: "1x20"}
      - {series: 'quorate_preconditions{instance="pg1", group="main", precondition="settings", severity="warning", state="failed"}', values: "1x20"}
    alert_rule_test:
      - {alertname: QuoratePreconditionFailed, eval_time: 45s, exp_alerts: []}
      - alertname: "QuoratePreconditionFailed"
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: pg2, group: main, precondition: vip_link}
            exp_annotations: {summary: "pg2: the precondition vip_link has failed", description: "The next failover would fail. Run `quorate status` for the cause and the remedy.", runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratepreconditionfailed}
