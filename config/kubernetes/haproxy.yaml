# The Service `pg-main`, which routes to the primary of postgres.yaml. Clients with a multi-host connection string do not need it.
apiVersion: v1
kind: ConfigMap
metadata: {name: pg-main}
data:
  haproxy.cfg: |
    global
        maxconn 1000
    resolvers cluster
        parse-resolv-conf
    listen writes
        bind :5432
        mode tcp
        timeout connect 2s
        timeout client 1h
        timeout server 1h
        timeout check 2s
        option httpchk HEAD /groups/pg-main/leader
        default-server check port 8480 inter 500ms rise 1 fall 3 on-marked-down shutdown-sessions resolvers cluster init-addr none
        server pg-0 "pg-0.pg.${NAMESPACE}.svc.cluster.local:5432"
        server pg-1 "pg-1.pg.${NAMESPACE}.svc.cluster.local:5432"
        server pg-2 "pg-2.pg.${NAMESPACE}.svc.cluster.local:5432"
---
apiVersion: v1
kind: Service
metadata: {name: pg-main}
spec:
  selector: {app: pg-main}
  ports: [{name: postgres, port: 5432}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: pg-main}
spec:
  replicas: 2
  selector: {matchLabels: {app: pg-main}}
  template:
    metadata: {labels: {app: pg-main}}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 99, runAsGroup: 99, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: pg-main}}}
      containers:
        - name: haproxy
          image: haproxy:3.0
          command: [haproxy, -W, -db, -f, /etc/haproxy/haproxy.cfg]
          env: [{name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
          resources: {requests: {cpu: 50m, memory: 64Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /etc/haproxy}]
      volumes: [{name: config, configMap: {name: pg-main}}]
