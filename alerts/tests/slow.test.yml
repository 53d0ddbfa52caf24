# Alerts that fire only after hours. They are evaluated every 5 minutes, because every 15 seconds would be slow.
rule_files: [../quorate.rules.yml]
evaluation_interval: 5m
tests:
  - name: versions
    interval: 5m
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x300"}
      - {series: 'quorate_build_info{instance="pg1", version="0.1.0"}', values: "1x300"}
      - {series: 'quorate_build_info{instance="pg2", version="0.2.0"}', values: "1x300"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 23h
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 24h15m
        exp_samples:
          - {labels: '{alertname="QuorateVersionsDiffer"}', value: 1}

  - name: a pause that was forgotten
    interval: 5m
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x300"}
      - {series: 'quorate_remediations_paused{instance="pg2"}', values: "1x300"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 24h15m
        exp_samples:
          - {labels: '{alertname="QuorateRemediationsPaused"}', value: 1}

  - name: lasting situations
    interval: 5m
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg1", situation="went_back"}', values: "1x60"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg2", situation="stray_primary"}', values: "1x60"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg3", situation="rejoining"}', values: "1x60"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg4", situation="paused"}', values: "1x60"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg5", situation="vetoed"}', values: "1x60"}
      - {series: 'quorate_group_situation{group="pg-main", instance="pg6", situation="force_held"}', values: "1x60"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4h5m
        exp_samples:
          - {labels: '{alertname="QuorateNeedsAPerson"}', value: 1}
          - {labels: '{alertname="QuorateWritableWithoutLease"}', value: 1}
          - {labels: '{alertname="QuorateVetoed"}', value: 1}
          - {labels: '{alertname="QuorateForcedTakeoversHeld"}', value: 1}
          - {labels: '{alertname="QuorateStuck"}', value: 1}
          - {labels: '{alertname="QuoratePausedForLong"}', value: 1}
