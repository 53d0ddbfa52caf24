rule_files: [../quorate.rules.yml]
evaluation_interval: 1m
tests:
  - name: each problem of the backups has one alert, and a short repair has none
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="other"}', values: "1x200"}
      - {series: 'quorate_backup_overdue{group="old", repo="1", instance="pg1"}', values: "0x20"}
      - {series: 'quorate_backup_overdue{group="old", repo="2", instance="pg1"}', values: "1x20"}
      - {series: 'quorate_backup_status{group="old", state="healthy", instance="pg1"}', values: "0x20"}
      - {series: 'quorate_backup_archive_lag_seconds{group="late", instance="pg1"}', values: "0+60x20"}
      - {series: 'quorate_backup_rpo_objective_seconds{group="late", instance="pg1"}', values: "300x20"}
      - {series: 'quorate_backup_status{group="late", state="degraded", instance="pg1"}', values: "0x20"}
      - {series: 'quorate_backup_status{group="late", state="degraded", instance="pg2"}', values: "1x20"}
      - {series: 'quorate_backup_archive_lag_seconds{group="first-setup", instance="pg1"}', values: "0+60x20"}
      - {series: 'quorate_backup_rpo_objective_seconds{group="first-setup", instance="pg1"}', values: "300x20"}
      - {series: 'quorate_backup_status{group="first-setup", state="degraded", instance="pg1"}', values: "1x20"}
      - {series: 'quorate_backup_archive_lag_seconds{group="relaxed", instance="pg1"}', values: "0+60x20"}
      - {series: 'quorate_backup_rpo_objective_seconds{group="relaxed", instance="pg1"}', values: "3600x20"}
      - {series: 'quorate_backup_archive_broken{group="hole", repo="1", instance="pg1"}', values: "1x20"}
      - {series: 'quorate_backup_archive_broken{group="repairing", repo="1", instance="pg1"}', values: "0x18 1 1"}
      - {series: 'quorate_backup_status{group="empty", state="healthy", instance="pg1"}', values: "0x20"}
      - {series: 'quorate_backup_status{group="one-is-cut-off", state="healthy", instance="pg1"}', values: "0x20"}
      - {series: 'quorate_backup_status{group="one-is-cut-off", state="healthy", instance="pg2"}', values: "1x20"}
    promql_expr_test:
      - expr: count by (alertname, group, repo) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateBackupTooOld", group="old", repo="2"}', value: 1}
          - {labels: '{alertname="QuorateArchiveLag", group="late"}', value: 1}
          - {labels: '{alertname="QuorateArchiveHole", group="hole", repo="1"}', value: 1}
          - {labels: '{alertname="QuorateBackupProblem", group="empty"}', value: 1}
