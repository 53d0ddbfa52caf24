# An application that runs in one of three pods, behind the Service `app-active`. Replace the image, the command, the port and the check.
# Requires the Secret `quorate` and a coordinator; see docs/kubernetes.md#one-active-pod.
apiVersion: v1
kind: ConfigMap
metadata: {name: app}
data:
  quorate.yaml: |
    state_dir: /var/lib/quorate/state
    coordination:
      consul:
        url: ["https://consul-0.consul:8501", "https://consul-1.consul:8501", "https://consul-2.consul:8501"]
        prefix: quorate-app                     # each quorate.yaml needs its own
        ca: /etc/quorate/secrets/coordinator-ca.pem
        cert: /etc/quorate/secrets/coordinator-client.pem
        tls_server_name: localhost
    api:
      tokens_file: /etc/quorate/secrets/tokens.yaml
      peer_key_file: /etc/quorate/secrets/peer.key
    nodes:
      app-0: {address: app-0.app, api: "app-0.app:8480", listen: "0.0.0.0:8480"}
      app-1: {address: app-1.app, api: "app-1.app:8480", listen: "0.0.0.0:8480"}
      app-2: {address: app-2.app, api: "app-2.app:8480", listen: "0.0.0.0:8480"}
    checks:
      app: {type: http, url: "http://127.0.0.1:8080/", every: 1s}
    groups:
      app:
        engine: service
        members: {app-0: {}, app-1: {}, app-2: {}}
        fence: [watchdog]
        follows_leader: [{kubernetes_service: {name: app-active}}]
        service:
          runs: leader
          program: [/opt/quorate/bin/quorate-container, activate]   # the application runs for as long as this does
          directory: /run/quorate/active
          port: 8080
          health: [app]
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: app}
  ports: [{name: quorate, port: 8480}]
---
# Clients connect here. The leader sets the selector to its own pod.
apiVersion: v1
kind: Service
metadata: {name: app-active}
spec:
  ports: [{name: http, port: 8080}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: app}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: app}
rules: [{apiGroups: [""], resources: [services], resourceNames: [app-active], verbs: [get, patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: app}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: app}
subjects: [{kind: ServiceAccount, name: app}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: app}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: app}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: app}
spec:
  serviceName: app
  replicas: 3                                   # as many as quorate.yaml has members
  podManagementPolicy: Parallel                 # the first lease waits for every member
  minReadySeconds: 10
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      serviceAccountName: app
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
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
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: app}}}
      initContainers:
        - name: install
          image: quorate:local
          args: [install]
          securityContext: &modest {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: run, mountPath: /run/quorate}]
      containers:
        - name: app                             # no probes, because the application does not run on a standby
          image: python:3.15-slim-bookworm
          command: [sh, /run/quorate/quorate-application]
          args: [python3, -m, http.server, "8080"]   # the image's entry point and command
          workingDir: /srv
          securityContext: {runAsUser: 1000, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: run, mountPath: /run/quorate}]
        - name: quorate
          image: quorate:local
          args: [sidecar]
          env:
            - {name: QUORATE_CONFIG, value: /etc/quorate/config/quorate.yaml}
            - {name: QUORATE_CONFIG_FALLBACK, value: /var/lib/quorate/loaded.yaml}
            - {name: QUORATE_TOKEN_FILE, value: /etc/quorate/secrets/operator.token}
          ports: [{name: quorate, containerPort: 8480}]
          startupProbe: {httpGet: {path: /livez, port: 8480}, periodSeconds: 2, failureThreshold: 150, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /livez, port: 8480}, timeoutSeconds: 5}
          resources: {requests: {cpu: 100m, memory: 128Mi}}   # no CPU limit, which could throttle the watchdog
          securityContext: *modest
          volumeMounts:
            - {name: run, mountPath: /run/quorate}
            - {name: state, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate/config}
            - {name: secrets, mountPath: /etc/quorate/secrets}
      volumes:
        - {name: run, emptyDir: {}}
        - {name: config, configMap: {name: app}}
        - name: secrets
          secret:
            secretName: quorate
            defaultMode: 0440
            items:
              - {key: tokens.yaml, path: tokens.yaml}
              - {key: peer.key, path: peer.key}
              - {key: operator.token, path: operator.token}
              - {key: coordinator-ca.pem, path: coordinator-ca.pem}
              - {key: coordinator-client.pem, path: coordinator-client.pem}
  volumeClaimTemplates:
    - metadata: {name: state}                   # the agent's state and history
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
