# Three etcd servers, instead of consul.yaml. They admit only the certificates of the Secret `quorate`.
# Never give quorate the etcd of Kubernetes itself.
apiVersion: v1
kind: Service
metadata: {name: etcd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: etcd}
  ports: [{name: client, port: 2379}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: etcd}
spec:
  podSelector: {matchLabels: {app: etcd}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: etcd}}}]
    - from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [pg, app]}]}}]
      ports: [{port: 2379}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: etcd}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: etcd}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd}
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector: {matchLabels: {app: etcd}}
  template:
    metadata: {labels: {app: etcd}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false                 # etcd would read ETCD_ variables as options
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: etcd}}}
      containers:
        - name: etcd
          image: etcd:v3.6.5
          command: [etcd]
          args:
            - --name=$(POD)
            - --data-dir=/var/lib/etcd/data
            - --listen-client-urls=https://0.0.0.0:2379
            - --listen-peer-urls=https://0.0.0.0:2380
            - --advertise-client-urls=https://$(POD).etcd:2379
            - --initial-advertise-peer-urls=https://$(POD).etcd:2380
            - --initial-cluster=etcd-0=https://etcd-0.etcd:2380,etcd-1=https://etcd-1.etcd:2380,etcd-2=https://etcd-2.etcd:2380
            - --listen-metrics-urls=http://0.0.0.0:2381   # only /health and /metrics
            - --auto-compaction-retention=10m   # by default etcd keeps every revision, until its quota stops all writes
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_CLIENT_CERT_AUTH, value: "true"}
            - {name: ETCD_TRUSTED_CA_FILE, value: /etc/etcd/coordinator-ca.pem}
            - {name: ETCD_CERT_FILE, value: /etc/etcd/coordinator-server.pem}
            - {name: ETCD_KEY_FILE, value: /etc/etcd/coordinator-server.pem}
            - {name: ETCD_PEER_CLIENT_CERT_AUTH, value: "true"}
            - {name: ETCD_PEER_TRUSTED_CA_FILE, value: /etc/etcd/coordinator-ca.pem}
            - {name: ETCD_PEER_CERT_FILE, value: /etc/etcd/coordinator-server.pem}
            - {name: ETCD_PEER_KEY_FILE, value: /etc/etcd/coordinator-server.pem}
            - {name: ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION, value: "true"}
          readinessProbe:
            httpGet: {path: /health, port: 2381}   # through the leader
            periodSeconds: 5
          # In a drain, a primary on this node then releases its lease before etcd's election. This action needs Kubernetes 1.30.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          resources: {requests: {cpu: 100m, memory: 128Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /var/lib/etcd}, {name: secrets, mountPath: /etc/etcd}]
      volumes:
        - name: secrets
          secret:
            secretName: quorate
            defaultMode: 0440
            items:
              - {key: coordinator-ca.pem, path: coordinator-ca.pem}
              - {key: coordinator-server.pem, path: coordinator-server.pem}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 4Gi}}}
