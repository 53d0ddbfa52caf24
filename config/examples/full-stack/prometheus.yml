# Prometheus on the monitoring host, 192.0.2.41.
global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: [quorate.rules.yml, shop.rules.yml]   # for the first, run: quorate files alerts/quorate.rules.yml --to /etc/prometheus
alerting:
  alertmanagers: [{static_configs: [{targets: ["192.0.2.41:9093"]}]}]
scrape_configs:
  - job_name: quorate                 # the alert rules select the agents by this job name
    static_configs: [{targets: ["192.0.2.11:8480", "192.0.2.12:8480", "192.0.2.13:8480"]}]
