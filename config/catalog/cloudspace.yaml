# yaml-language-server: $schema=../schema.json
# Example checks for Kubernetes clusters (cloudspaces) and their node pools, at any provider. The account only needs to get and list nodes
# and pods; docs/cloudspaces.md shows how to create one. quorate never writes to a cluster.
nodes:
  ops1: {address: 192.0.2.41, api: 192.0.2.41:8480}   # must match the host name, or set QUORATE_NODE=ops1
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  runners-east:                        # finds pools by the node label that the major providers set
    type: cloudspace
    level: readiness
    cloudspace: runners-east
    region: us-east-1
    kubeconfig: /etc/quorate/runners-east.kubeconfig
    provider:
      type: kubernetes
      pools:
        runners: {min: 4, max: 25}
    service_url: https://east.runners.example.test/healthz
    every: 15s
    timeout: 5s
  runners-east-well:                   # also checks node pressure, unschedulable pods and expiring credentials
    type: cloudspace
    level: deep
    cloudspace: runners-east
    region: us-east-1
    kubeconfig: /etc/quorate/runners-east.kubeconfig
    every: 60s
    timeout: 10s
    requires: [runners-east]
  runners-spot:                        # spot instances; create the token in the provider's console
    type: cloudspace
    level: readiness
    cloudspace: runners-spot
    region: us-central-dfw-1
    kubeconfig: /etc/quorate/runners-spot.kubeconfig
    provider:
      type: spot
      organisation: example-org
      token_file: /etc/quorate/spot.token
      pools:
        runners: 3f6d1c1e-0b52-4c39-9a57-6c1f0e5a7b01
    every: 15s
    timeout: 5s
  runners-other:                       # any other provider, through a custom command that prints JSON
    type: cloudspace
    level: readiness
    cloudspace: runners-other
    kubeconfig: /etc/quorate/runners-other.kubeconfig
    provider:
      type: exec
      command: [/usr/local/bin/runners-facts, --region, us-east]
      pool_label: example.test/pool
      ask_every: 60s
    every: 15s
    timeout: 5s
  runners-home:                        # a self-managed cluster: API server URL and service account token
    type: cloudspace
    level: readiness
    cloudspace: runners-home
    url: https://192.0.2.50:6443
    ca: /etc/quorate/runners-home.ca.pem
    token_file: /etc/quorate/runners-home.token
    provider:
      type: kubernetes
      pool_label: example.test/pool
      pools:
        runners: {nodes: 4}
    every: 15s
    timeout: 5s
