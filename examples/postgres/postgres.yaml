# A primary and a replica on two nodes. A commit is acknowledged when both have it; the replica takes over when the primary is
# lost.
apiVersion: v1
kind: ConfigMap
metadata: {name: postgres}
data:
  patroni.yaml: |
    scope: postgres
    restapi: {listen: "0.0.0.0:8008"}
    kubernetes: {labels: {app: postgres}, scope_label: cluster}
    bootstrap:
      dcs:
        ttl: 20 # s, after which a primary that is silent is replaced
        loop_wait: 5
        retry_timeout: 7
        synchronous_mode: true
        postgresql: {use_pg_rewind: true}
      initdb: [{encoding: UTF8}, {locale: C.UTF-8}, data-checksums]
    postgresql:
      data_dir: /data/postgres
      bin_dir: /usr/lib/postgresql/15/bin
      listen: "0.0.0.0:5432"
      pgpass: /tmp/pgpass
      parameters: {unix_socket_directories: /tmp}
      pg_hba:
        - local all all trust
        - host all all all scram-sha-256
        - host replication replication all scram-sha-256
---
apiVersion: v1
kind: Secret
metadata: {name: postgres}
stringData: {superuser: change-me, replication: change-me-too}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  replicas: 2
  serviceName: postgres-members
  selector: {matchLabels: {app: postgres, cluster: postgres}}
  template:
    metadata: {labels: {app: postgres, cluster: postgres}}
    spec:
      serviceAccountName: postgres
      securityContext: {fsGroup: 999, fsGroupChangePolicy: OnRootMismatch} # PostgreSQL refuses files that a group may write
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: postgres}}}
      containers:
        - name: postgres
          image: postgres-patroni:15
          env:
            - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: PATRONI_KUBERNETES_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):5432"}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):8008"}
            - {name: PATRONI_SUPERUSER_USERNAME, value: postgres}
            - {name: PATRONI_SUPERUSER_PASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: superuser}}}
            - {name: PATRONI_REPLICATION_USERNAME, value: replication}
            - {name: PATRONI_REPLICATION_PASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: replication}}}
          ports: [{name: postgres, containerPort: 5432}, {name: patroni, containerPort: 8008}]
          readinessProbe: {httpGet: {path: /readiness, port: patroni}, periodSeconds: 3, timeoutSeconds: 5}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: configuration, mountPath: /etc/patroni}
      volumes:
        - {name: configuration, configMap: {name: postgres}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
# The primary: Patroni labels its pod.
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec:
  selector: {app: postgres, role: master}
  ports: [{port: 5432}]
---
apiVersion: v1
kind: Service
metadata: {name: postgres-members}
spec:
  clusterIP: None
  selector: {app: postgres}
  ports: [{port: 5432}]
