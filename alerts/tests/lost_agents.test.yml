# What pages when agents die, or their targets leave service discovery. Each is lost after 5 minutes.
rule_files: [../quorate.rules.yml]
evaluation_interval: 15s
tests:
  - name: the only agent dies while its critical alert fires, and returns
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="n1"}', values: "1x19 0x39 1x40"}
      - {series: 'quorate_check_info{job="quorate", instance="n1", check="shop", severity="critical"}', values: "1x19 stale _x38 1x40"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="shop", state="unhealthy"}', values: "1x19 stale _x38 0x40"}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="QuorateCheckUnhealthy", alertstate="firing"}[9m59s])
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="QuorateCheckUnhealthy", alertstate="firing", job="quorate", instance="n1", check="shop", state="unhealthy", severity="critical"}', value: 40}
      - expr: &pages count by (alertname, instance, check, group) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="QuorateNoAgents"}', value: 1}
          - {labels: '{alertname="QuorateChecksNotRun", instance="n1"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", instance="n1", check="shop"}', value: 1}
      - {expr: ALERTS, eval_time: 15m, exp_samples: []}
    alert_rule_test:
      - alertname: QuorateCheckUnhealthy
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: quorate, instance: n1, check: shop, state: unhealthy, severity: critical}
            exp_annotations:
              summary: "shop on n1 is unhealthy (last known state; its agent is unreachable)"
              description: "The check has failed several times in a row. Run `quorate check` on the node for details."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratecheckunhealthy

  - name: every target leaves service discovery
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="pg1"}', values: "1x19 stale"}
      - {series: 'quorate_group_writable{job="quorate", instance="pg1", group="main"}', values: "1x19 stale"}
    promql_expr_test:
      - expr: *pages
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="QuorateNoAgents"}', value: 1}
          - {labels: '{alertname="QuorateGroupSilent", group="main"}', value: 1}

  - name: one agent remains
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="alive"}', values: "1x6000"}
      - {series: 'quorate_check_info{job="quorate", instance="alive", check="disk", severity="critical"}', values: "1x6000"}
      - {series: 'quorate_check_info{job="quorate", instance="alive", check="removed", severity="critical"}', values: "1x9 stale"}
      # It is down, and its own disk was full.
      - {series: 'up{job="quorate", instance="full"}', values: "1x19 0x6000"}
      - {series: 'quorate_check_info{job="quorate", instance="full", check="disk", severity="critical"}', values: "1x19 stale"}
      - {series: 'quorate_check_status{job="quorate", instance="full", check="disk", state="unhealthy"}', values: "1x19 stale"}
      # It has left, and no other agent runs its failing check.
      - {series: 'up{job="quorate", instance="gone"}', values: "1x19 stale"}
      - {series: 'quorate_check_info{job="quorate", instance="gone", check="shop", severity="critical"}', values: "1x19 stale"}
      - {series: 'quorate_check_status{job="quorate", instance="gone", check="shop", state="unhealthy"}', values: "1x19 stale"}
      # It has left, and each of its checks is run by another agent, not critical, silenced or removed.
      - {series: 'up{job="quorate", instance="replaced"}', values: "1x19 stale"}
      - {series: 'quorate_check_info{job="quorate", instance="replaced", check="disk", severity="critical"}', values: "1x19 stale"}
      - {series: 'quorate_check_status{job="quorate", instance="replaced", check="disk", state="unhealthy"}', values: "1x19 stale"}
      - {series: 'quorate_check_info{job="quorate", instance="replaced", check="blog", severity="warning"}', values: "1x19 stale"}
      - {series: 'quorate_check_info{job="quorate", instance="replaced", check="quiet", severity="critical"}', values: "1x19 stale"}
      - {series: 'quorate_check_silenced{job="quorate", instance="replaced", check="quiet"}', values: "_x10 1x9 stale"}
      - {series: 'quorate_check_info{job="quorate", instance="replaced", check="old", severity="critical"}', values: "1x17 stale"}
      # It restarts within a minute.
      - {series: 'up{job="quorate", instance="restarted"}', values: "1x19 0x3 1x6000"}
      - {series: 'quorate_check_info{job="quorate", instance="restarted", check="mail", severity="critical"}', values: "1x19 stale _x3 1x6000"}
    promql_expr_test:
      - expr: count by (alertname, instance) (last_over_time(ALERTS{alertstate="firing", alertname=~"QuorateChecksNotRun|QuorateNoAgents"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateChecksNotRun", instance="gone"}', value: 1}
      - expr: *pages
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="QuorateChecksNotRun", instance="gone"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", instance="gone", check="shop"}', value: 1}
          - {labels: '{alertname="QuorateCheckUnhealthy", instance="full", check="disk"}', value: 1}
      - expr: *pages
        eval_time: 24h10m
        exp_samples:
          - {labels: '{alertname="QuorateCheckUnhealthy", instance="full", check="disk"}', value: 1}

  - name: a firing alert resolves only when its check passes, is silenced, or runs elsewhere
    interval: 15s
    input_series:
      - {series: 'up{job="quorate", instance="n1"}', values: "1x60"}
      # Its agent restarts, so it is unknown for three runs. Later it passes.
      - {series: 'quorate_check_info{job="quorate", instance="n1", check="restarted", severity="critical"}', values: "1x60"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="restarted", state="unhealthy"}', values: "1x19 0x2 1x16 0x20"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="restarted", state="unknown"}', values: "0x19 1x2 0x37"}
      - {series: 'quorate_check_status{job="quorate", instance="n2", check="restarted", state="healthy"}', values: "1x60"}
      # The others are unknown from then on: a required check fails, the service has moved to n2, and an operator has silenced it.
      - {series: 'quorate_check_info{job="quorate", instance="n1", check="skipped", severity="critical"}', values: "1x60"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="skipped", state="unhealthy"}', values: "1x19 0x40"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="skipped", state="unknown"}', values: "0x19 1x40"}
      - {series: 'quorate_check_cause{job="quorate", instance="n1", check="skipped", cause="required_check_unhealthy"}', values: "_x20 1x40"}
      - {series: 'quorate_check_info{job="quorate", instance="n1", check="moved", severity="critical"}', values: "1x60"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="moved", state="unhealthy"}', values: "1x19 0x40"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="moved", state="unknown"}', values: "0x19 1x40"}
      - {series: 'quorate_check_cause{job="quorate", instance="n1", check="moved", cause="required_check_unhealthy"}', values: "_x20 1x40"}
      - {series: 'quorate_check_status{job="quorate", instance="n2", check="moved", state="healthy"}', values: "0x19 1x40"}
      - {series: 'quorate_check_info{job="quorate", instance="n1", check="silenced", severity="critical"}', values: "1x60"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="silenced", state="unhealthy"}', values: "1x19 0x40"}
      - {series: 'quorate_check_status{job="quorate", instance="n1", check="silenced", state="unknown"}', values: "0x19 1x40"}
      - {series: 'quorate_check_silenced{job="quorate", instance="n1", check="silenced"}', values: "_x20 1x40"}
    promql_expr_test:
      - expr: &unhealthy count by (check) (ALERTS{alertname="QuorateCheckUnhealthy", alertstate="firing"})
        eval_time: 5m45s
        exp_samples: [{labels: '{check="restarted"}', value: 1}, {labels: '{check="skipped"}', value: 1}]
      - {expr: *unhealthy, eval_time: 11m, exp_samples: [{labels: '{check="skipped"}', value: 1}]}
