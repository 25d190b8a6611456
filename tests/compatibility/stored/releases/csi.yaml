# A pod with a staged and an inline volume of tests/support/csi_driver.py.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: files.example.com}
spec: {attachRequired: false, volumeLifecycleModes: [Persistent, Ephemeral]}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: csi}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  csi: {driver: files.example.com, volumeHandle: volume-1}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: csi, namespace: default}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, storageClassName: "", volumeName: csi}
---
apiVersion: v1
kind: Pod
metadata: {name: csi, namespace: default}
spec:
  nodeName: node-1
  containers:
    - name: main
      image: registry.lab/library/busybox:1.36
      command: [sleep, "100000"]
      volumeMounts: [{name: staged, mountPath: /staged}, {name: inline, mountPath: /inline}]
  volumes:
    - {name: staged, persistentVolumeClaim: {claimName: csi}}
    - {name: inline, csi: {driver: files.example.com}}
