# A web server, PostgreSQL, and a client of each. The clients keep their results on the host, where a reboot leaves them.
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {appArmorProfile: {type: RuntimeDefault}}
  containers:
    - name: web
      image: nginx
      resources: {limits: {memory: 64Mi, cpu: "1"}, requests: {cpu: 100m}}
      # An exec probe needs containerd, and must not count as failed while that restarts.
      livenessProbe: {exec: {command: ["true"]}, periodSeconds: 30, timeoutSeconds: 300, failureThreshold: 1}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: database}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 128Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: database, labels: {app: database}}
spec:
  securityContext: {runAsUser: 33, fsGroup: 33, fsGroupChangePolicy: OnRootMismatch}
  volumes: [{name: data, persistentVolumeClaim: {claimName: database}}]
  containers:
    - name: postgres
      image: postgres
      env: [{name: PGDATA, value: /data/db}]
      volumeMounts: [{name: data, mountPath: /data}]
      resources: {requests: {cpu: 100m}}
      command:
        - sh
        - -ec
        - |
          [ -d /data/db ] || cp -r /empty /data/db
          chmod 700 /data/db; : >/data/db/postgresql.conf
          exec postgres -h '*' -k /tmp -c jit=off
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec: {selector: {app: database}, ports: [{port: 5432}]}
---
apiVersion: v1
kind: Pod
metadata: {name: clients}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: results, hostPath: {path: /srv, type: Directory}}]
  containers:
    - name: clients
      image: postgres
      volumeMounts: [{name: results, mountPath: /srv}]
      resources: {requests: {cpu: 100m}}
      command:
        - sh
        - -c
        - |
          # Each request has a DNS lookup and a new connection. The rows share one connection.
          while sleep 2; do wget -qO /dev/null http://web/ && echo request || echo FAILED request $(date +%T); done >>/srv/results &
          while sleep 2; do
            while echo "insert into rows values (gen_random_uuid()) returning 'row ' || id;"; do sleep 2; done |
              psql -qAt -v ON_ERROR_STOP=1 'host=database user=postgres connect_timeout=60'
            echo FAILED write $(date +%T)
          done >>/srv/results
