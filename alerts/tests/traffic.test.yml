# Every agent reports every proxy, and they make one alert for each.
rule_files: [../quorate.rules.yml]
evaluation_interval: 15s
tests:
  - name: a proxy that differs for a minute alerts, and one that is restarted does not
    interval: 15s
    input_series:
      - {series: 'quorate_traffic_differs{traffic="shop", proxy="edge1", instance="edge1"}', values: "0x4 1x2 0x30"}
      - {series: 'quorate_traffic_differs{traffic="shop", proxy="edge2", instance="edge1"}', values: "0x4 1x16 0x16"}
      - {series: 'quorate_traffic_differs{traffic="shop", proxy="edge2", instance="ops"}', values: "0x4 1x16 0x16"}
    alert_rule_test:
      - {alertname: "QuorateTrafficDiffers", eval_time: 105s}
      - alertname: QuorateTrafficDiffers
        eval_time: 3m
        exp_alerts:
          - exp_labels: {traffic: shop, proxy: edge2, severity: warning}
            exp_annotations:
              summary: "shop: the proxy on edge2 may not have the wanted weights"
              description: "It may send clients to the wrong side. Run `quorate traffic shop` to see why."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratetrafficdiffers
      - {alertname: QuorateTrafficDiffers, eval_time: 7m}
  - name: an outage pages, unless a rollback ends it at once
    interval: 15s
    input_series:
      - {series: 'quorate_traffic_outage{traffic="shop", instance="edge1"}', values: "0 1 0 0 1x8 0x8"}
      - {series: 'quorate_traffic_outage{traffic="shop", instance="ops"}', values: "0 1 0 0 1x8 0x8"}
    alert_rule_test:
      - {alertname: "QuorateTrafficOutage", eval_time: 15s}
      - alertname: QuorateTrafficOutage
        eval_time: 90s
        exp_alerts:
          - exp_labels: {traffic: shop, severity: critical}
            exp_annotations:
              summary: "shop: clients get errors"
              description: "A proxy cannot serve them, or sends them to an unhealthy side. Run `quorate traffic shop`."
              runbook_url: https://runbooks.example.test/quorate/alerts/README.md#quoratetrafficoutage
      - {alertname: QuorateTrafficOutage, eval_time: 4m}
