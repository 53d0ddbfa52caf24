# Three Consul servers dedicated to postgres.yaml and application.yaml. They have no ACLs; the NetworkPolicy blocks all other clients.
apiVersion: v1
kind: Service
metadata: {name: consul}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: consul}
  ports: [{name: http, port: 8500}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: consul}
spec:
  podSelector: {matchLabels: {app: consul}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: consul}}}]
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [pg, app]}]}}]
      ports: [{port: 8500}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: consul}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: consul}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: consul}
spec:
  serviceName: consul
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 15                           # a server that returns with a new address becomes a voter after 10 s
  selector: {matchLabels: {app: consul}}
  template:
    metadata: {labels: {app: consul}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 100, runAsGroup: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: consul}}}
      containers:
        - name: consul
          image: hashicorp/consul:1.19
          command: [consul, agent]
          args:
            - -server
            - -bootstrap-expect=3
            - -data-dir=/consul/data
            - -client=0.0.0.0
            - '-bind={{ GetAllInterfaces | include "name" "eth0" | include "type" "IPv4" | attr "address" }}'
            - -retry-join=consul-0.consul
            - -retry-join=consul-1.consul
            - -retry-join=consul-2.consul
            - -retry-interval=2s
            - -hcl=disable_update_check = true
            - -hcl=performance { raft_multiplier = 1 }
            - -hcl=autopilot { cleanup_dead_servers = false }
            - -hcl=server_rejoin_age_max = "87600h"   # by default, a server that was down for more than a week refuses to start
          readinessProbe:
            httpGet: {path: "/v1/catalog/nodes?consistent", port: 8500}   # through the leader
          # A drain evicts this pod and the primary's together. The switchover has to finish before Consul loses its leader.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          resources: {requests: {cpu: 100m, memory: 128Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /consul/data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
