# The alerts for the states of a check: their severity, their delay, and the causes in their summary.
rule_files: [../quorate.rules.yml]
evaluation_interval: 15s
tests:
  - name: each lasting state has one alert, at the check's severity
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_check_status{check="unhealthy-critical", instance="pg1", state="unhealthy"}', values: "1x40"}
      - {series: 'quorate_check_info{check="unhealthy-critical", instance="pg1", severity="critical"}', values: "1x40"}
      - {series: 'quorate_check_status{check="unhealthy-critical", instance="pg1", state="healthy"}', values: "0x40"}
      - {series: 'quorate_check_status{check="unhealthy-critical", instance="pg1", state="degraded"}', values: "0x40"}
      - {series: 'quorate_check_status{check="unhealthy-warning", instance="pg1", state="unhealthy"}', values: "1x40"}
      - {series: 'quorate_check_info{check="unhealthy-warning", instance="pg1", severity="warning"}', values: "1x40"}
      - {series: 'quorate_check_status{check="unhealthy-info", instance="pg1", state="unhealthy"}', values: "1x40"}
      - {series: 'quorate_check_info{check="unhealthy-info", instance="pg1", severity="info"}', values: "1x40"}
      - {series: 'quorate_check_status{check="unhealthy-old-agent", instance="pg1", state="unhealthy"}', values: "1x40"}
      - {series: 'quorate_check_status{check="degraded-critical", instance="pg1", state="degraded"}', values: "1x40"}
      - {series: 'quorate_check_info{check="degraded-critical", instance="pg1", severity="critical"}', values: "1x40"}
      - {series: 'quorate_check_status{check="degraded-critical", instance="pg1", state="healthy"}', values: "0x40"}
      - {series: 'quorate_check_status{check="degraded-info", instance="pg1", state="degraded"}', values: "1x40"}
      - {series: 'quorate_check_info{check="degraded-info", instance="pg1", severity="info"}', values: "1x40"}
      - {series: 'quorate_check_status{check="degraded-old-agent", instance="pg1", state="degraded"}', values: "1x40"}
      - {series: 'quorate_check_status{check="unknown-critical", instance="pg1", state="unknown"}', values: "1x40"}
      - {series: 'quorate_check_info{check="unknown-critical", instance="pg1", severity="critical"}', values: "1x40"}
      - {series: 'quorate_check_status{check="unknown-critical", instance="pg1", state="healthy"}', values: "0x40"}
      - {series: 'quorate_check_status{check="unknown-critical", instance="pg1", state="degraded"}', values: "0x40"}
      - {series: 'quorate_check_status{check="unknown-info", instance="pg1", state="unknown"}', values: "1x40"}
      - {series: 'quorate_check_info{check="unknown-info", instance="pg1", severity="info"}', values: "1x40"}
      - {series: 'quorate_check_status{check="unknown-old-agent", instance="pg1", state="unknown"}', values: "1x40"}
      - {series: 'quorate_check_status{check="skipped", instance="pg1", state="unknown"}', values: "1x40"}
      - {series: 'quorate_check_status{check="skipped", instance="pg1", state="degraded"}', values: "0x40"}
      - {series: 'quorate_check_status{check="skipped", instance="pg1", state="healthy"}', values: "0x40"}
      - {series: 'quorate_check_info{check="skipped", instance="pg1", severity="critical"}', values: "1x40"}
      - {series: 'quorate_check_cause{check="skipped", instance="pg1", cause="required_check_unhealthy"}', values: "1x40"}
    promql_expr_test:
      - expr: count by (alertname, check, severity) (ALERTS{alertstate="firing"})
        eval_time: 45s
        exp_samples: []
      - expr: count by (alertname, check, severity) (ALERTS{alertstate="firing"})
        eval_time: 1m45s
        exp_samples:
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-critical", severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-warning", severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-info", severity="info"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-old-agent", severity="warning"}', value: 1}
      - expr: count by (alertname, check, severity) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-critical", severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-warning", severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-info", severity="info"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="unhealthy-old-agent", severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateCheckDegraded", check="degraded-critical", severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateCheckDegraded", check="degraded-info", severity="info"}', value: 1}
          - {labels: '{alertname="QuorateCheckDegraded", check="degraded-old-agent", severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnknown", check="unknown-critical", severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnknown", check="unknown-info", severity="info"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnknown", check="unknown-old-agent", severity="warning"}', value: 1}

  - name: the summary has the present causes on that node, and a change of cause does not restart the alert
    interval: 15s
    input_series:
      - {series: 'quorate_check_status{check="db", instance="pg1", state="unhealthy"}', values: "1x40"}
      - {series: 'quorate_check_info{check="db", instance="pg1", severity="critical"}', values: "1x40"}
      - {series: 'quorate_check_cause{check="db", instance="pg1", cause="timeout"}', values: "1x2 stale"}
      - {series: 'quorate_check_cause{check="db", instance="pg1", cause="replay_paused"}', values: "_x3 1x30"}
      - {series: 'quorate_check_cause{check="db", instance="pg1", cause="disk_full"}', values: "_x3 1x30"}
      - {series: 'quorate_check_status{check="db", instance="it''s \"pg2\" \\", state="unhealthy"}', values: "1x40"}
      - {series: 'quorate_check_cause{check="db", instance="it''s \"pg2\" \\", cause="connection_refused"}', values: "1x40"}
      - {series: 'quorate_check_status{check="plugin", instance="pg1", state="unhealthy"}', values: "1x40"}
    alert_rule_test:
      - alertname: QuorateCheckUnhealthy
        eval_time: 1m
        exp_alerts:
          - exp_labels: {check: db, instance: pg1, state: unhealthy, severity: critical}
            exp_annotations:
              <<: &unhealthy
                description: "The check has failed several times in a row. Run `quorate check` on the node for details."
                runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckunhealthy
              summary: "db on pg1 is unhealthy: disk full, replay paused"
          - exp_labels: {check: db, instance: 'it''s "pg2" \', state: unhealthy, severity: warning}
            exp_annotations: {<<: *unhealthy, summary: 'db on it''s "pg2" \ is unhealthy: connection refused'}
          - exp_labels: {check: plugin, instance: pg1, state: unhealthy, severity: warning}
            exp_annotations: {<<: *unhealthy, summary: plugin on pg1 is unhealthy}

  - name: a check that alternates between states has an alert, and one that recovers has none
    interval: 30s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_check_status{check="full", instance="pg1", state="unhealthy"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0"}
      - {series: 'quorate_check_status{check="full", instance="pg1", state="degraded"}', values: "0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1"}
      - {series: 'quorate_check_status{check="full", instance="pg1", state="healthy"}', values: "0x40"}
      - {series: 'quorate_check_info{check="full", instance="pg1", severity="critical"}', values: "1x40"}
      - {series: 'quorate_check_cause{check="full", instance="pg1", cause="connections_exhausted"}', values: "1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale"}
      - {series: 'quorate_check_status{check="slow", instance="pg1", state="unknown"}', values: "1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0"}
      - {series: 'quorate_check_status{check="slow", instance="pg1", state="degraded"}', values: "0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1"}
      - {series: 'quorate_check_status{check="slow", instance="pg1", state="unhealthy"}', values: "0x40"}
      - {series: 'quorate_check_status{check="slow", instance="pg1", state="healthy"}', values: "0x40"}
      - {series: 'quorate_check_info{check="slow", instance="pg1", severity="critical"}', values: "1x40"}
      - {series: 'quorate_check_status{check="recovered", instance="pg1", state="unhealthy"}', values: "1x8 0x30"}
      - {series: 'quorate_check_status{check="recovered", instance="pg1", state="degraded"}', values: "0x40"}
      - {series: 'quorate_check_status{check="recovered", instance="pg1", state="healthy"}', values: "0x8 1x30"}
      - {series: 'quorate_check_info{check="recovered", instance="pg1", severity="critical"}', values: "1x40"}
    promql_expr_test:
      - expr: count by (alertname, check, severity) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="QuorateCheckUnstable", check="full", severity="critical"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnstable", check="slow", severity="warning"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", check="recovered", severity="critical"}', value: 1}
      - {expr: 'last_over_time(ALERTS{alertname="QuorateCheckUnstable", check="recovered", alertstate="firing"}[9m])', eval_time: 9m, exp_samples: []}
    alert_rule_test:
      - alertname: QuorateCheckUnstable
        eval_time: 8m30s
        exp_alerts:
          - exp_labels: {check: full, instance: pg1, severity: critical}
            exp_annotations:
              <<: &unstable
                description: "The check is not healthy most of the time, but stays in no state for long. Run `quorate check` on the node for details."
                runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckunstable
              summary: "full on pg1 keeps changing its state: connections exhausted"
          - exp_labels: {check: slow, instance: pg1, severity: warning}
            exp_annotations: {<<: *unstable, summary: slow on pg1 keeps changing its state}

  - name: replication lag is compared with the group's max_lag, or with 64 MiB
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_max_lag_bytes{group="strict", instance="pg1"}', values: "1048576x20"}
      - {series: 'quorate_group_max_lag_bytes{group="strict", instance="pg2"}', values: "1048576x20"}
      - {series: 'quorate_group_max_lag_bytes{group="lenient", instance="pg1"}', values: "1073741824x20"}
      - {series: 'quorate_replication_lag_bytes{group="strict", instance="pg1", member="pg2"}', values: "1048577x20"}
      - {series: 'quorate_replication_lag_bytes{group="strict", instance="pg1", member="pg3"}', values: "1048576x20"}
      - {series: 'quorate_replication_lag_bytes{group="lenient", instance="pg1", member="pg2"}', values: "70000000x20"}
      - {series: 'quorate_replication_lag_bytes{group="old-agent", instance="pg1", member="pg2"}', values: "70000000x20"}
      - {series: 'quorate_replication_lag_bytes{group="old-agent", instance="pg1", member="pg3"}', values: "60000000x20"}
    promql_expr_test:
      - expr: count by (alertname, group, member) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="QuorateReplicationLag", group="strict", member="pg2"}', value: 1}
          - {labels: '{alertname="QuorateReplicationLag", group="old-agent", member="pg2"}', value: 1}

  - name: restarts, repeated deadlocks and rejected connections
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_postgres_start_timestamp_seconds{check="restarted"}', values: "0x8 500x5"}
      - {series: 'quorate_postgres_start_timestamp_seconds{check="db"}', values: "0x15"}
      - {series: 'quorate_redis_uptime_seconds{check="cache"}', values: "900+60x8 10+60x5"}
      - {series: 'quorate_postgres_deadlocks_total{check="db", database="shop"}', values: "0+1x15"}
      - {series: 'quorate_postgres_deadlocks_total{check="rare", database="shop"}', values: "70x5 71x10"}
      - {series: 'quorate_redis_rejected_connections_total{check="cache"}', values: "0x5 3x10"}
      - {series: 'quorate_redis_rejected_connections_total{check="long-ago"}', values: "3x15"}
    promql_expr_test:
      - expr: count by (alertname, check) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateServerRestarted", check="restarted"}', value: 1}
          - {labels: '{alertname="QuorateServerRestarted", check="cache"}', value: 1}
          - {labels: '{alertname="QuoratePostgresDeadlocks", check="db"}', value: 1}
          - {labels: '{alertname="QuorateRedisRejectsConnections", check="cache"}', value: 1}

  - name: a silenced check has no alert until its silence ends, and then its alert has the check's labels
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_check_status{check="db", instance="pg1", team="shop", state="unhealthy"}', values: "1x80"}
      - {series: 'quorate_check_status{check="db", instance="pg1", team="shop", state="healthy"}', values: "0x80"}
      - {series: 'quorate_check_status{check="db", instance="pg1", team="shop", state="degraded"}', values: "0x80"}
      - {series: 'quorate_check_info{check="db", instance="pg1", team="shop", severity="critical"}', values: "1x80"}
      - {series: 'quorate_check_silenced{check="db", instance="pg1", team="shop"}', values: "1x40 stale"}
      - {series: 'quorate_postgres_start_timestamp_seconds{check="db", instance="pg1", team="shop"}', values: "0x38 570x42"}
    promql_expr_test:
      - expr: max_over_time(ALERTS[10m])
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, team, severity) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="QuorateCheckUnhealthy", team="shop", severity="critical"}', value: 1}
