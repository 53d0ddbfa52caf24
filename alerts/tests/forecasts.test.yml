# The labels and messages of the forecasts. tests/forecasts tests when they fire.
rule_files: [../quorate.rules.yml]
evaluation_interval: 10m
# The forecasts use a rule of quorate-checks, whose previous result is stale after 10 minutes. By default, promtool's order is random.
group_eval_order: [quorate-checks, quorate-forecasts]
tests:
  - name: a forecast names the resource and the time left, and is no more severe than its check
    interval: 5m
    input_series:
      - {series: 'quorate_headroom_ratio{check="db", instance="pg1", resource="slot_wal"}', values: "0.95x96 0.945-0.005x200"}
      - {series: 'quorate_check_info{check="db", instance="pg1", severity="critical"}', values: "1x300"}
      - {series: 'quorate_check_status{check="db", instance="pg1", state="unhealthy"}', values: "0x300"}
      - {series: 'quorate_check_status{check="db", instance="pg1", state="degraded"}', values: "0x300"}
      - {series: 'quorate_headroom_ratio{check="scratch", instance="pg1", resource="disk"}', values: "0.95x96 0.945-0.005x200"}
      - {series: 'quorate_check_info{check="scratch", instance="pg1", severity="info"}', values: "1x300"}
      - {series: 'quorate_check_status{check="scratch", instance="pg1", state="unhealthy"}', values: "0x300"}
    promql_expr_test:
      - expr: round(quorate:runs_out:seconds{check="db"} / 60)
        eval_time: 22h
        exp_samples: [{labels: '{check="db", instance="pg1", resource="slot_wal"}', value: 110}]
      - {expr: 'count(ALERTS{alertname="QuorateRunsOut"})', eval_time: 12h, exp_samples: []}
    alert_rule_test:
      - alertname: QuorateRunsOut
        eval_time: 22h
        exp_alerts:
          - exp_labels: {check: db, instance: pg1, resource: slot_wal, within: 3h, severity: critical}
            exp_annotations:
              <<: &runs_out
                description: "The free share has fallen steadily. Find what consumes the resource, or enlarge it."
                runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoraterunsout
              summary: db on pg1 runs out of slot wal in about 110 min at the present rate
          - exp_labels: {check: db, instance: pg1, resource: slot_wal, within: 18h, severity: warning}
            exp_annotations: {<<: *runs_out, summary: db on pg1 runs out of slot wal in about 1.8 h at the present rate}
          - exp_labels: {check: scratch, instance: pg1, resource: disk, within: 3h, severity: info}
            exp_annotations: {<<: *runs_out, summary: scratch on pg1 runs out of disk in about 110 min at the present rate}
          - exp_labels: {check: scratch, instance: pg1, resource: disk, within: 18h, severity: info}
            exp_annotations: {<<: *runs_out, summary: scratch on pg1 runs out of disk in about 1.8 h at the present rate}

  - name: a check that is slower than yesterday
    interval: 5m
    input_series:
      - {series: 'quorate:check_duration:mean5m{check="shop", instance="pg1"}', values: "0.02x288 0.25x20"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="QuorateCheckSlower"})', eval_time: 24h20m, exp_samples: []}
    alert_rule_test:
      - alertname: QuorateCheckSlower
        eval_time: 25h
        exp_alerts:
          - exp_labels: {check: shop, instance: pg1, severity: info}
            exp_annotations:
              summary: "shop on pg1 is slower than usual: at least 250ms for half an hour"
              description: "The check takes over 1.5 times as long as at this time of day on any of the last seven days."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckslower
