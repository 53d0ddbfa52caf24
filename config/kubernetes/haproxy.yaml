# Optional: the Service `pg-proxy`, which routes to the primary of postgres.yaml through HAProxy, without the Kubernetes API.
apiVersion: v1
kind: ConfigMap
metadata: {name: pg-proxy}
data:
  haproxy.cfg: |
    global
        maxconn 1000
        set-var proc.started date()
    resolvers cluster
        parse-resolv-conf
        # A server keeps its address until DNS gives another one. Without an address it would be disabled, and return unchecked.
        hold nx 24d
        hold other 24d
        hold refused 24d
        hold timeout 24d
    listen writes
        bind :5432
        mode tcp
        timeout connect 2s
        timeout client 1h
        timeout server 1h
        timeout check 2s
        # A server counts as up until its first check, so the first clients of a new process wait for that.
        tcp-request inspect-delay 3s
        tcp-request content accept if { date(-3),sub(proc.started) gt 0 } || WAIT_END
        option httpchk HEAD /groups/pg-main/leader
        default-server check port 8480 inter 500ms rise 1 fall 3 on-marked-down shutdown-sessions
        default-server resolvers cluster init-addr 127.0.0.1   # a placeholder that fails the check
        server pg-0 "pg-0.pg.${NAMESPACE}.svc.cluster.local:5432"
        server pg-1 "pg-1.pg.${NAMESPACE}.svc.cluster.local:5432"
        server pg-2 "pg-2.pg.${NAMESPACE}.svc.cluster.local:5432"
    frontend ready
        bind :8404
        mode http
        timeout client 5s
        monitor-uri /
        monitor fail if { nbsrv(writes) eq 0 } || { date(-3),sub(proc.started) le 0 }
---
apiVersion: v1
kind: Service
metadata: {name: pg-proxy}
spec:
  selector: {app: pg-proxy}
  ports: [{name: postgres, port: 5432}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: pg-proxy}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app: pg-proxy}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: pg-proxy}
spec:
  replicas: 2
  selector: {matchLabels: {app: pg-proxy}}
  template:
    metadata: {labels: {app: pg-proxy}}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 99, runAsGroup: 99, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: pg-proxy}}}
      containers:
        - name: haproxy
          image: haproxy:3.0
          command: [haproxy, -W, -db, -f, /etc/haproxy/haproxy.cfg]
          env: [{name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
          readinessProbe:                       # a proxy that cannot find the primary does not replace one that can
            httpGet: {path: /, port: 8404}
            periodSeconds: 1
            failureThreshold: 30                # longer than a failover
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}   # until every node has stopped sending it clients
          resources: {requests: {cpu: 50m, memory: 64Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /etc/haproxy}]
      volumes: [{name: config, configMap: {name: pg-proxy}}]
