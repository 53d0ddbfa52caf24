# No manifest: for a Prometheus in the cluster that may list pods. It finds each container with a port named `quorate`.
scrape_configs:
  - job_name: quorate                           # alerts/quorate.rules.yml knows the agents by this name
    scrape_interval: 5s
    kubernetes_sd_configs: [{role: pod}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: quorate, action: keep}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_node_name], target_label: kubernetes_node}
