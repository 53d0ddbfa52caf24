# Grafana reads the dashboards of this repository from the folder below; mount grafana/dashboards there.
apiVersion: 1
providers:
  - name: quorate
    folder: quorate
    type: file
    disableDeletion: false
    allowUiUpdates: true
    options:
      path: /etc/grafana/dashboards
