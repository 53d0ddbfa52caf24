# One agent that checks the whole cluster, with the account of account.yaml. Each run lists all nodes, so do not run it on every node.
apiVersion: v1
kind: ConfigMap
metadata: {name: quorate-cluster, namespace: kube-system}
data:
  quorate.yaml: |
    coordination:
      local: {path: /var/lib/quorate/coordination.sqlite}
    nodes:
      cluster: {api: "127.0.0.1:8480", listen: "0.0.0.0:8480"}
    checks:
      cluster: {type: cloudspace, level: readiness, cloudspace: this-cluster, every: 1m, timeout: 20s}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: quorate-cluster, namespace: kube-system}   # the agent's history and silences
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: quorate-cluster, namespace: kube-system}
spec:
  replicas: 1
  strategy: {type: Recreate}                    # only one agent can use the volume
  selector: {matchLabels: {app: quorate-cluster}}
  template:
    metadata: {labels: {app: quorate-cluster}}
    spec:
      serviceAccountName: quorate
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch     # otherwise each mount changes the mode of every file
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: quorate
          image: quorate:local
          env: [{name: QUORATE_NODE, value: cluster}]
          ports: [{name: quorate, containerPort: 8480}]
          startupProbe: {httpGet: {path: /livez, port: 8480}, periodSeconds: 5, failureThreshold: 60, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /livez, port: 8480}, timeoutSeconds: 5}
          resources: {requests: {cpu: 20m, memory: 96Mi}, limits: {memory: 256Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: config, mountPath: /etc/quorate}
            - {name: state, mountPath: /var/lib/quorate}
      volumes:
        - {name: config, configMap: {name: quorate-cluster}}
        - {name: state, persistentVolumeClaim: {claimName: quorate-cluster}}
