# What the autoscaler asks this Prometheus for, beside CPU and memory (docs/operating/monitoring.md): metrics that many applications
# have. Add your own.
# irate looks at the last two scrapes only, so that pods follow a load at once; the autoscaler's own rules keep them steady.
prometheus: http://monitoring:9090
custom:
  - name: http_requests_per_second
    resource: pods
    query: sum by (pod) (irate(http_requests_total{namespace="$namespace",pod=~"$names"$labels}[1m]))
  - name: http_requests_per_second
    resource: services
    query: sum by (service) (irate(http_requests_total{namespace="$namespace",service=~"$names"$labels}[1m]))
external:
  - name: queue_messages_ready
    query: sum by (queue) (queue_messages_ready{namespace="$namespace"$labels})
