# Every agent of a group exports the same job metrics, and they make one alert.
rule_files: [../quorate.rules.yml]
evaluation_interval: 1m
tests:
  - name: a failed backup alerts until one succeeds, and a failed restart does not
    interval: 1m
    input_series:
      - {series: 'quorate_job_last_failed{subject="pg-main", kind="backup", instance="pg1"}', values: "0x5 1x10 0x10"}
      - {series: 'quorate_job_last_failed{subject="pg-main", kind="backup", instance="pg2"}', values: "0x5 1x10 0x10"}
      - {series: 'quorate_job_last_failed{subject="pg-main", kind="restart", instance="pg1"}', values: "1x30"}
      - {series: 'quorate_job_overdue{subject="cache", kind="kill-drill", instance="pg1"}', values: "0x5 1x25"}
    alert_rule_test:
      - {alertname: "QuorateJobFailed", eval_time: 4m}
      - {alertname: "QuorateJobOverdue", eval_time: 4m}
      - alertname: QuorateJobFailed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {subject: pg-main, kind: backup, severity: warning}
            exp_annotations:
              summary: "pg-main: the last backup failed"
              description: "Run `quorate job list pg-main` to see why."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratejobfailed
      - {alertname: QuorateJobFailed, eval_time: 20m}
      - alertname: QuorateJobOverdue
        eval_time: 10m
        exp_alerts:
          - exp_labels: {subject: cache, kind: kill-drill, severity: warning}
            exp_annotations:
              summary: "cache: the scheduled kill-drill has not succeeded twice in a row"
              description: "Run `quorate job list cache` to see why."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratejoboverdue
