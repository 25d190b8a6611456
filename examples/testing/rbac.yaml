# The permissions of the operator in migrations.py. The tests run it with these, and with no others.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: migrations
  namespace: default
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: migrations
rules:
  - apiGroups: [example.com]
    resources: [migrations, migrations/status]
    verbs: [list, watch, patch]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [list, watch, create]
  # kopf itself needs the rest.
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: migrations
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: migrations}
subjects:
  - {kind: ServiceAccount, name: migrations, namespace: default}
