# Alertmanager on the monitoring host, 192.0.2.41. It calls the agents for remediations, and pages for critical alerts. Everything else
# reaches the team's chat from quorate itself. To route warnings here too, merge alerts/alertmanager.yml into this file.
route:
  receiver: discard
  routes:
    - {matchers: [alertname = ShopHangs], receiver: quorate, group_by: ['...'], group_wait: 1s, group_interval: 1m}
    - {matchers: [severity = critical], receiver: on-call, group_wait: 10s, repeat_interval: 1h}   # all in one page
receivers:
  - name: discard
  - name: on-call
    webhook_configs: [{url: "http://192.0.2.41:9099/on-call"}]   # replace this with your pager
  - name: quorate                     # the agents make one run of an alert that all of them receive
    webhook_configs:
      - {url: "http://192.0.2.11:8480/api/v1/alerts", http_config: &token {authorization: {credentials_file: alerts.token}}}
      - {url: "http://192.0.2.12:8480/api/v1/alerts", http_config: *token}
      - {url: "http://192.0.2.13:8480/api/v1/alerts", http_config: *token}
