apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: db
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}  # simply scaling to zero would delete the data
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      initContainers:
      - name: permissions
        image: postgres:local
        command: [chown, "999", /data]
        securityContext: {runAsUser: 0}
        volumeMounts: [{name: data, mountPath: /data}]
      containers:
      - name: db
        image: postgres:local
        command:
        - sh
        - -c
        - |
          [ -s $PGDATA/PG_VERSION ] || initdb --no-sync --data-checksums --auth=trust
          exec postgres -k /data -c shared_buffers=16MB -c max_connections={{ .Values.connections }}
        readinessProbe: {exec: {command: [psql, -h, 127.0.0.1, -c, select]}, periodSeconds: 2, timeoutSeconds: 20}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
