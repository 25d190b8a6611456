# A HelmChart, and the account that k3s's controller creates to install it.
apiVersion: v1
kind: List
items:
- apiVersion: helm.cattle.io/v1
  kind: HelmChart
  metadata: {name: db}
  spec: {chart: postgres, repo: "https://charts.example.com", version: 1.0.0}
- apiVersion: v1
  kind: ServiceAccount
  metadata:
    name: helm-db
    annotations: &owner {objectset.rio.cattle.io/owner-gvk: "helm.cattle.io/v1, Kind=HelmChart"}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: helm-db-NAMESPACE, annotations: *owner}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
  subjects: [{kind: ServiceAccount, name: helm-db, namespace: NAMESPACE}]
