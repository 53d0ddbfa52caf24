# An agent on each node for checks and metrics only. It performs no failover, and needs neither Consul nor the Kubernetes API.
apiVersion: v1
kind: ConfigMap
metadata: {name: quorate-nodes, namespace: kube-system}
data:
  quorate.yaml: |
    coordination:
      local: {path: /var/lib/quorate/coordination.sqlite}
    nodes:
      node: {api: "127.0.0.1:8480", listen: "0.0.0.0:8480"}   # agents are independent; Prometheus adds the node name
    checks:
      kubelet: {type: tcp, address: "${HOST_IP}:10250"}
      cluster-dns: {type: dns, name: kubernetes.default.svc.cluster.local}
      disk: {type: storage, level: deep, path: /var/lib/quorate, every: 1m}   # an emptyDir is on the kubelet's disk
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: quorate, namespace: kube-system}
spec:
  selector: {matchLabels: {app: quorate}}
  template:
    metadata: {labels: {app: quorate}}
    spec:
      automountServiceAccountToken: false
      tolerations: [{operator: Exists}]
      securityContext: {runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: quorate
          image: quorate:local
          env:
            - {name: QUORATE_NODE, value: node}
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          ports: [{name: quorate, containerPort: 8480}]
          startupProbe: {httpGet: {path: /livez, port: 8480}, periodSeconds: 5, failureThreshold: 60, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /livez, port: 8480}, timeoutSeconds: 5}
          resources: {requests: {cpu: 20m, memory: 96Mi}, limits: {memory: 256Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: config, mountPath: /etc/quorate}
            - {name: state, mountPath: /var/lib/quorate}
      volumes:
        - {name: config, configMap: {name: quorate-nodes}}
        - {name: state, emptyDir: {}}
