# A shop that counts its orders, an autoscaler that keeps each pod at two orders a second, and shoppers that make load.
# It needs `steer monitoring install`. See "Scale on custom metrics" in docs/guides/autoscale.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
        prometheus.io/path: /cgi-bin/metrics # the default is /metrics
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: shop
          image: busybox:1.36
          command:
            - sh
            - -c
            - |
              mkdir -p /www/cgi-bin
              cd /www/cgi-bin
              touch /www/orders
              cat > order <<'END'
              #!/bin/sh
              echo >> /www/orders
              printf 'Content-Type: text/plain\r\n\r\nThank you\n'
              END
              cat > metrics <<'END'
              #!/bin/sh
              printf 'Content-Type: text/plain\r\n\r\n'
              echo "# TYPE orders_total counter"
              echo "orders_total $(wc -l < /www/orders)"
              END
              chmod +x order metrics
              exec httpd -f -p 8080 -h /www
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
  name: shop
spec:
  selector: {app: shop}
  ports:
    - port: 80
      targetPort: http
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: shop
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: shop}
  minReplicas: 1
  maxReplicas: 5
  metrics:
    - type: Pods
      pods:
        metric: {name: orders_per_second} # the rate of the counter orders_total
        target: {type: AverageValue, averageValue: "2"}
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 30 # the default is 300
---
# Each shopper places up to five orders a second. Change the load with `steer scale deployment/shoppers --replicas N`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shoppers
spec:
  replicas: 1
  selector:
    matchLabels: {app: shoppers}
  template:
    metadata:
      labels: {app: shoppers}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: shopper
          image: busybox:1.36
          command: [sh, -c, "while sleep 0.2; do timeout 2 wget -q -O /dev/null http://shop/cgi-bin/order; done"]
