# Not a manifest: scrape configuration for an in-cluster Prometheus that can list pods. It finds every port named `quorate`.
scrape_configs:
  - job_name: quorate                           # alerts/quorate.rules.yml selects the agents by this job name
    scrape_interval: 5s
    kubernetes_sd_configs: [{role: pod}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: quorate, action: keep}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_node_name], target_label: kubernetes_node}
