# A web server whose every answer costs processor time, its Service, and an autoscaler that keeps it at half of what it requests.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: work
spec:
  selector:
    matchLabels: {app: work}
  template:
    metadata:
      labels: {app: work}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: work
          image: busybox:1.36
          command:
            - sh
            - -c
            - |
              mkdir -p /www/cgi-bin
              printf '#!/bin/sh\necho "Content-Type: text/plain"; echo\ni=0; while [ $i -lt 20000 ]; do i=$((i + 1)); done; echo "counted to $i"\n' > /www/cgi-bin/count
              chmod +x /www/cgi-bin/count
              exec httpd -f -p 8080 -h /www
          ports:
            - name: http
              containerPort: 8080
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 1
          resources:
            requests: {cpu: 100m}
            limits: {cpu: 200m}
---
apiVersion: v1
kind: Service
metadata:
  name: work
spec:
  selector: {app: work}
  ports:
    - port: 80
      targetPort: http
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: work
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: work}
  minReplicas: 1
  maxReplicas: 4
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 50}
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 15 # 300 by default: a demonstration need not wait so long
