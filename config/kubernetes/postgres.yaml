# Three Postgres servers with sidecars, for Kubernetes 1.29 or later. Requires the Secret `quorate` and a coordinator; see docs/kubernetes.md.
apiVersion: v1
kind: ConfigMap
metadata: {name: quorate}
data:
  quorate.yaml: |
    state_dir: /var/lib/postgresql/data/quorate
    coordination:                               # consul.yaml or etcd.yaml; or your own servers, with their credentials and ca
      consul:                                   # or etcd, with the second url
        url: ["https://consul-0.consul:8501", "https://consul-1.consul:8501", "https://consul-2.consul:8501"]
        #url: ["https://etcd-0.etcd:2379", "https://etcd-1.etcd:2379", "https://etcd-2.etcd:2379"]
        ca: /etc/quorate/secrets/coordinator-ca.pem
        cert: /etc/quorate/secrets/coordinator-client.pem
        tls_server_name: localhost              # a name in the certificate of either
    api:
      tokens_file: /etc/quorate/secrets/tokens.yaml
      peer_key_file: /etc/quorate/secrets/peer.key
    nodes:
      pg-0: {address: pg-0.pg, api: "pg-0.pg:8480", listen: "0.0.0.0:8480"}
      pg-1: {address: pg-1.pg, api: "pg-1.pg:8480", listen: "0.0.0.0:8480"}
      pg-2: {address: pg-2.pg, api: "pg-2.pg:8480", listen: "0.0.0.0:8480"}
    checks:
      postgres:
        type: postgres
        level: deep
        dsn: host=127.0.0.1 user=quorate dbname=postgres
        password_file: /etc/quorate/secrets/monitor.password
    groups:
      pg-main:
        engine: postgres
        members: {pg-0: {}, pg-1: {}, pg-2: {}}
        durability: sync
        fence: [seal, watchdog]                 # no kernel fence, because pods have no fixed addresses
        follows_leader: [{kubernetes_service: {name: pg-main}}]
        postgres:
          data_dir: /var/lib/postgresql/data/main
          bin_dir: /opt/quorate/database        # these programs run in the database's container
          socket_dir: /run/postgresql
          admin: {user: postgres, password_file: /etc/quorate/secrets/admin.password}
          monitor: {user: quorate, password_file: /etc/quorate/secrets/monitor.password}
          replication: {user: replicator, password_file: /etc/quorate/secrets/replication.password}
          rewind: {user: quorate_rewind, password_file: /etc/quorate/secrets/rewind.password}
---
apiVersion: v1
kind: Service
metadata: {name: pg}
spec:
  clusterIP: None
  publishNotReadyAddresses: true                # members have to find one another to become ready
  selector: {app: pg}
  ports: [{name: postgres, port: 5432}, {name: quorate, port: 8480}]
---
# Clients connect here. The leader sets the selector to its own pod. If this file had one, each `kubectl apply` would restore it.
apiVersion: v1
kind: Service
metadata: {name: pg-main}
spec:
  ports: [{name: postgres, port: 5432}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: pg}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: pg}
rules: [{apiGroups: [""], resources: [services], resourceNames: [pg-main], verbs: [get, patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: pg}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: pg}
subjects: [{kind: ServiceAccount, name: pg}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: pg}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: pg}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pg}
spec:
  serviceName: pg
  replicas: 3                                   # as many as quorate.yaml has members
  podManagementPolicy: Parallel                 # the first lease waits for every member
  minReadySeconds: 10
  selector: {matchLabels: {app: pg}}
  template:
    metadata: {labels: {app: pg}}
    spec:
      shareProcessNamespace: true               # the watchdog must see Postgres in order to kill it
      serviceAccountName: pg
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch     # otherwise each mount changes the mode of every file
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: pg}}}
      initContainers:
        - name: install
          image: quorate:local
          command: [cp, /opt/quorate/bin/quorate-database, /run/postgresql/]
          securityContext: &modest {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: run, mountPath: /run/postgresql}]
        - name: quorate
          image: quorate:local
          restartPolicy: Always                 # a sidecar: starts before the database and stops after it
          args: [sidecar, pg-main]
          env:
            - {name: QUORATE_CONFIG, value: /etc/quorate/config/quorate.yaml}
            - {name: QUORATE_CONFIG_FALLBACK, value: /var/lib/postgresql/data/quorate/loaded.yaml}
            - {name: QUORATE_TOKEN_FILE, value: /etc/quorate/secrets/operator.token}
          ports: [{name: quorate, containerPort: 8480}]
          readinessProbe:                       # a rolling update continues only when this member is serving again
            exec: {command: [quorate-container, health, /groups/pg-main/leader, /groups/pg-main/replica]}
            periodSeconds: 2
            failureThreshold: 15                # a standby stays ready during a failover, so it gets clients as soon as it is promoted
            timeoutSeconds: 5
          livenessProbe:                        # no startupProbe: it would hold back the database container, which the agent needs
            httpGet: {path: /livez, port: 8480}
            initialDelaySeconds: 330            # the first member of a new group waits 300 s for the others at most
            timeoutSeconds: 5
          resources: {requests: {cpu: 100m, memory: 128Mi}}   # no CPU limit, which could throttle the watchdog
          securityContext: *modest
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: run, mountPath: /run/postgresql}
            - {name: config, mountPath: /etc/quorate/config}
            - {name: secrets, mountPath: /etc/quorate/secrets}
      containers:
        - name: postgres
          image: postgres:17-bookworm
          command: [bash, /run/postgresql/quorate-database]
          env: [{name: PGDATA, value: /var/lib/postgresql/data/main}]
          ports: [{name: postgres, containerPort: 5432}]
          resources: {requests: {cpu: 500m, memory: 1Gi}}
          securityContext: *modest
          volumeMounts:
            - {name: data, mountPath: /var/lib/postgresql/data}
            - {name: run, mountPath: /run/postgresql}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - {name: run, emptyDir: {medium: Memory}}
        - {name: shm, emptyDir: {medium: Memory}}
        - {name: config, configMap: {name: quorate}}
        - {name: secrets, secret: {secretName: quorate, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
