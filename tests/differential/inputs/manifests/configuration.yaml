apiVersion: v1
kind: ConfigMap
data: {MODE: production, web.conf: "listen 8080\n", EMPTY: ""}
binaryData: {logo: AAEC}
---
apiVersion: v1
kind: ConfigMap
immutable: true
data: {a: b}
---
apiVersion: v1
kind: Secret
stringData: {user: shop}
data: {password: c2VjcmV0}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/basic-auth
data: {username: c2hvcA==, password: c2VjcmV0}
---
apiVersion: v1
kind: ServiceAccount
metadata: {labels: {app: web}}
---
apiVersion: v1
kind: ServiceAccount
automountServiceAccountToken: false
imagePullSecrets: [{name: registry}]
secrets: [{name: token}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [web], verbs: [get, watch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
rules:
  - {apiGroups: ["", apps], resources: [pods, deployments/scale], verbs: [get, list]}
  - {nonResourceURLs: [/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: web}
subjects: [{kind: ServiceAccount, name: web}, {kind: User, name: jane}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: web}
subjects: []
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: monitoring}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: operators}]
---
apiVersion: v1
kind: ResourceQuota
spec: {hard: {pods: "100", requests.cpu: "40", requests.storage: 100Gi}}
---
apiVersion: v1
kind: LimitRange
spec:
  limits:
    - {type: Container, default: {cpu: 500m, memory: 512Mi}, defaultRequest: {cpu: 100m}, max: {cpu: "4"}}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
spec: {holderIdentity: a, leaseDurationSeconds: 10, renewTime: "2024-01-02T03:04:05.000000Z"}
