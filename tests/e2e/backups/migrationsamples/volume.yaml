# What k3s's local-path provisioner would create for a claim.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local-path, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: rancher.io/local-path
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: NAMESPACE-CLAIM, annotations: {pv.kubernetes.io/provisioned-by: rancher.io/local-path}}
spec:
  storageClassName: local-path
  accessModes: [ReadWriteOnce]
  capacity: {storage: 10Mi}
  persistentVolumeReclaimPolicy: Delete
  claimRef: {namespace: NAMESPACE, name: CLAIM}
  hostPath: {path: DIRECTORY/NAMESPACE-CLAIM, type: DirectoryOrCreate}
