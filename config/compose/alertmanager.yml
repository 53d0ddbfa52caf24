# Sends every alert to all agents, which deduplicate it into one remediation run. For notifications, add alerts/alertmanager.yml.
route: {receiver: quorate, group_by: ['...'], group_wait: 1s, group_interval: 1m}
receivers:
  - name: quorate
    webhook_configs:
      - {url: "http://pg1:8480/api/v1/alerts", http_config: &token {authorization: {credentials_file: /etc/quorate/secrets/alerts.token}}}
      - {url: "http://pg2:8480/api/v1/alerts", http_config: *token}
      - {url: "http://pg3:8480/api/v1/alerts", http_config: *token}
