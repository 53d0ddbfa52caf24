# Prometheus for three agents, in compose.yaml or on hosts of these names.
global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: [quorate.rules.yml]       # alerts/quorate.rules.yml
alerting:
  alertmanagers: [{static_configs: [{targets: ["alertmanager:9093"]}]}]
scrape_configs:
  - job_name: quorate                 # the alert rules select the agents by this job name
    static_configs: [{targets: ["pg1:8480", "pg2:8480", "pg3:8480"]}]
