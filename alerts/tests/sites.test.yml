# The alerts of groups in several sites.
rule_files: [../quorate.rules.yml]
evaluation_interval: 5s
tests:
  - name: the active site is lost after a minute, and only that pages
    interval: 5s
    input_series:
      - {series: 'up{job="quorate", instance="e1"}', values: "1x12 0x60"}
      - {series: 'quorate_group_is_leader{group="pg-main", instance="e1"}', values: "1x12 stale"}
      - {series: 'quorate_group_writable{group="pg-main", instance="e1"}', values: "1x12 stale"}
      - {series: 'quorate_group_writable{group="pg-main", instance="w1"}', values: "1x12 0 stale"}
      - {series: 'quorate_site_lost{group="pg-main", instance="w1", site="east", survivor="west"}', values: "0x13 1x60"}
      - {series: 'quorate_site_lost{group="pg-main", instance="w1", site="west", survivor="east"}', values: "0x72"}
    alert_rule_test:
      - {alertname: QuorateSiteLost, eval_time: 1m5s, exp_alerts: []}
      - alertname: QuorateSiteLost
        eval_time: 1m10s
        exp_alerts:
          - exp_labels: {severity: critical, group: pg-main, site: east, survivor: west}
            exp_annotations:
              summary: "pg-main: the active site east is unreachable"
              description: "Two sites do not fail over automatically. If east is lost, and not only the link to it, run `quorate recover --site west --assume-down east`."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesitelost
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="critical", group="pg-main"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="QuorateSiteLost"}', value: 1}]

  - name: a leader that is still scraped rules out the loss, and its last samples do not
    interval: 5s
    input_series:
      - {series: 'quorate_group_is_leader{group="pg-main", instance="e1"}', values: "1x24"}
      - {series: 'quorate_site_lost{group="pg-main", instance="w1", site="east", survivor="west"}', values: "1x72"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="QuorateSiteLost"})', eval_time: 2m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="QuorateSiteLost"})', eval_time: 2m25s, exp_samples: [{labels: "{}", value: 1}]}

  - name: a planned move raises no alert, and a long wait for the other site does
    interval: 5s
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="moved", instance="e2", situation="awaiting_site"}', values: "0x12 1 0x80"}
      - {series: 'quorate_group_writable{group="moved", instance="e2"}', values: "1x11 0 0 1x80"}
      - {series: 'quorate_group_situation{group="waits", instance="e2", situation="awaiting_site"}', values: "1x90"}
    promql_expr_test:
      - expr: count by (alertname, group) (last_over_time(ALERTS{alertstate="firing"}[7m]))
        eval_time: 7m
        exp_samples: [{labels: '{alertname="QuorateStuck", group="waits"}', value: 1}]

  - name: a site falls behind, and one agent is restarted meanwhile
    interval: 5s
    input_series:
      - {series: 'quorate_site_lag_seconds{group="pg-main", instance="e1", site="east"}', values: "0x72"}
      - {series: 'quorate_site_lag_seconds{group="pg-main", instance="e1", site="north"}', values: "59x72"}
      - {series: 'quorate_site_lag_seconds{group="pg-main", instance="e1", site="west"}', values: "0+5x72"}
      - {series: 'quorate_site_lag_seconds{group="pg-main", instance="e2", site="west"}', values: "0+5x29 0+5x42"}
    alert_rule_test:
      - {alertname: QuorateSiteBehind, eval_time: 3m, exp_alerts: []}
      - alertname: QuorateSiteBehind
        eval_time: 3m10s
        exp_alerts:
          - exp_labels: {severity: warning, group: pg-main, site: west}
            exp_annotations:
              summary: "pg-main: site west is up to 3m 10s behind"
              description: "No member there is within 60 s of the primary. The loss of the active site would lose that much data. Run `quorate status`."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratesitebehind
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="QuorateSiteBehind", site!="west"})', eval_time: 6m, exp_samples: []}
