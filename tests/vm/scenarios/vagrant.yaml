# Two web servers, on two nodes when there are two, each answering with its pod's name; and what is to be killed for want of
# memory.
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 2
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: web } } }
      containers:
        - name: web
          image: busybox:1.36
          command: [sh, -c, "mkdir /www; hostname >/www/index.html; exec httpd -f -p 8080 -h /www"]
          resources: { requests: { cpu: 50m, memory: 16Mi }, limits: { cpu: 500m, memory: 64Mi } }
          readinessProbe: { httpGet: { path: /, port: 8080 }, periodSeconds: 5, timeoutSeconds: 5 }
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec:
  selector: { app: web }
  ports: [{ port: 80, targetPort: 8080 }]
---
apiVersion: v1
kind: Pod
metadata: { name: glutton }
spec:
  restartPolicy: Never
  containers:
    - name: glutton
      image: busybox:1.36
      command: [sh, -c, "exec tail /dev/zero"] # keeps all that it reads of a line that never ends
      resources: { limits: { memory: 32Mi } }
