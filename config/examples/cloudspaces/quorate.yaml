# yaml-language-server: $schema=../../schema.json
# A primary and a secondary Kubernetes cluster (cloudspace) in two regions, and a gate for work that needs both. Run `quorate gate ha --wait
# 75m` in a CI job or before Terragrunt. One agent on any host that can reach both clusters is enough. It needs a read-only kubeconfig for
# each that can get and list nodes and pods (see docs/cloudspaces.md).
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
nodes:
  ops1: {api: 127.0.0.1:8480}                 # must match the host name, or set QUORATE_NODE=ops1
checks:
  runners:
    type: cloudspace
    level: readiness
    cloudspace: runners
    region: us-central-dfw-1
    kubeconfig: /etc/quorate/runners.kubeconfig
    provider:
      type: kubernetes
      pools:
        runners-nodepool: {min: 4, max: 25}   # the pool name as in the node label
    every: 15s
    timeout: 5s
  runners-2:
    type: cloudspace
    level: readiness
    cloudspace: runners-2
    region: us-central-ord-1
    kubeconfig: /etc/quorate/runners-2.kubeconfig
    provider:
      type: kubernetes
      pools:
        runners-2-nodepool: {min: 4, max: 25}
    every: 15s
    timeout: 5s
gates:
  ha:
    needs: [runners, runners/runners-nodepool, runners-2, runners-2/runners-2-nodepool]
    hold: 1m                                  # how long all four must be healthy before the gate opens; it closes immediately
ha:
  enabled: true                               # false: only `runners` is used, and the gate depends on it alone
  primary: runners
  secondary: runners-2
  gate: ha
