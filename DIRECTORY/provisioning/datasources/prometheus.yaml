# The Prometheus that scrapes the agents. PROMETHEUS_URL is Grafana's own environment.
apiVersion: 1
datasources:
  - name: Prometheus
    type: prometheus
    access: proxy
    url: ${PROMETHEUS_URL}
    isDefault: true
