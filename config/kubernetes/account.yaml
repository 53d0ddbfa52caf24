# Service account for checking a cluster. quorate only reads nodes, pods and one Lease. `kubectl apply -f account.yaml` creates the account
# with a token that does not expire; docs/cloudspaces.md explains where to put it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate
rules:
  - apiGroups: [""]
    resources: [nodes, pods]
    verbs: [get, list]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [kube-controller-manager]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate
subjects:
  - kind: ServiceAccount
    name: quorate
    namespace: kube-system
---
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: quorate
  namespace: kube-system
  annotations:
    kubernetes.io/service-account.name: quorate
