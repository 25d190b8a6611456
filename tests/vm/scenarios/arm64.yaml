apiVersion: v1
kind: Namespace
metadata:
  name: mixed
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web, namespace: mixed}
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: web
          image: mixed-app:v1
          command:
            - sh
            - -c
            - uname -m >/www/index.html; seq 100000 >/www/large; exec httpd -f -p 8080 -h /www
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources:
            limits: {memory: 64Mi}
          readinessProbe:
            httpGet: {port: 8080}
            timeoutSeconds: 60
          volumeMounts:
            - {name: www, mountPath: /www}
      volumes:
        - {name: www, emptyDir: {}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: mixed}
spec:
  selector: {app: web}
  ports:
    - {port: 80, targetPort: 8080}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes, namespace: mixed}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 100Mi} # earlier releases give it an image that is no multiple of 16 KiB
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: notes, namespace: mixed}
spec:
  selector:
    matchLabels: {app: notes}
  template:
    metadata:
      labels: {app: notes}
    spec:
      nodeSelector: {kubernetes.io/arch: arm64}
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: notes
          image: mixed-app:v1
          command: [sleep, 1d]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: notes, mountPath: /notes}
      volumes:
        - name: notes
          persistentVolumeClaim: {claimName: notes}
