# A web server that exports a request counter to Prometheus, and an autoscaler that scales on the request rate.
# The server needs no traffic: it adds five to the counter every second.
# It needs `steer monitoring install`. See "Scale on custom metrics" in docs/guides/autoscale.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: counter
spec:
  selector:
    matchLabels: {app: counter}
  template:
    metadata:
      labels: {app: counter}
      annotations:
        prometheus.io/scrape: "true" # at /metrics of the declared port
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: counter
          image: busybox:1.36
          command:
            - sh
            - -c
            - |
              mkdir -p /www && httpd -p 8080 -h /www
              i=0
              while :; do
                i=$((i + 1))
                echo "http_requests_total $i" > /www/next && mv /www/next /www/metrics
                sleep 0.2
              done
          ports:
            - name: http
              containerPort: 8080
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 1
---
apiVersion: v1
kind: Service
metadata:
  name: counter
spec:
  selector: {app: counter}
  ports:
    - port: 80
      targetPort: http
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: counter
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: counter}
  minReplicas: 1
  maxReplicas: 3
  metrics:
    - type: Pods
      pods:
        metric: {name: http_requests_per_second}
        target: {type: AverageValue, averageValue: "1"}
