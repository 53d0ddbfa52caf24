# Three Consul servers dedicated to postgres.yaml and application.yaml. They admit only the certificates of the Secret `quorate`.
apiVersion: v1
kind: Service
metadata: {name: consul}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: consul}
  ports: [{name: https, port: 8501}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: consul}
spec:
  podSelector: {matchLabels: {app: consul}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: consul}}}]
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [pg, app]}]}}]
      ports: [{port: 8501}]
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
            - '-bind={{ GetAllInterfaces | include "name" "eth0" | include "type" "IPv4" | attr "address" }}'
            - -retry-join=consul-0.consul
            - -retry-join=consul-1.consul
            - -retry-join=consul-2.consul
            - -retry-interval=2s
            - -hcl=disable_update_check = true
            - -hcl=performance { raft_multiplier = 1 }
            - -hcl=autopilot { cleanup_dead_servers = false }
            - -hcl=server_rejoin_age_max = "87600h"   # by default, a server that was down for more than a week refuses to start
            - -config-file=/etc/consul.d/consul-gossip.hcl
            - |-
              -hcl=tls {
                defaults {
                  ca_file         = "/etc/consul.d/coordinator-ca.pem"
                  cert_file       = "/etc/consul.d/coordinator-server.pem"
                  key_file        = "/etc/consul.d/coordinator-server.pem"
                  verify_incoming = true
                  verify_outgoing = true
                }
                internal_rpc { verify_server_hostname = true }
              }
              addresses { https = "0.0.0.0" }
              ports { http = -1, https = 8501, grpc_tls = -1 }
          env:                                  # for the probe, and for `kubectl exec consul-0 -- consul members`
            - {name: CONSUL_HTTP_ADDR, value: "https://127.0.0.1:8501"}
            - {name: CONSUL_CACERT, value: /etc/consul.d/coordinator-ca.pem}
            - {name: CONSUL_CLIENT_CERT, value: /etc/consul.d/coordinator-server.pem}
            - {name: CONSUL_CLIENT_KEY, value: /etc/consul.d/coordinator-server.pem}
          readinessProbe:
            exec: {command: [consul, catalog, nodes]}   # through the leader
            timeoutSeconds: 5
          # A drain evicts this pod and the primary's together. The switchover has to finish before Consul loses its leader.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          resources: {requests: {cpu: 100m, memory: 128Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /consul/data}, {name: secrets, mountPath: /etc/consul.d}]
      volumes:
        - name: secrets
          secret:
            secretName: quorate
            defaultMode: 0440
            items:
              - {key: coordinator-ca.pem, path: coordinator-ca.pem}
              - {key: coordinator-server.pem, path: coordinator-server.pem}
              - {key: consul-gossip.hcl, path: consul-gossip.hcl}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
