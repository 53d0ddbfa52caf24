# The alert that starts the remediation restart-shop. It fires a minute before QuorateCheckUnhealthy would tell anyone.
groups:
  - name: shop
    rules:
      - alert: ShopHangs
        expr: quorate_check_status{job="quorate", check="shop", state="unhealthy"} == 1
        labels: {severity: info}
        annotations: {summary: "The shop on {{ $labels.instance }} does not respond."}
