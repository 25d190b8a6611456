# What the user `prometheus` may do beyond the paths that its group `system:monitoring` may read: read from agents and pods, where
# their metrics are. It may list, change and delete nothing.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prometheus
rules:
  - apiGroups: [""]
    resources: [nodes/metrics, pods/proxy]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prometheus
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: prometheus
subjects:
  - apiGroup: rbac.authorization.k8s.io
    kind: User
    name: prometheus
