# What dashboards, alerts and people ask for often, computed once. Names say: what is left of the labels : what is measured : how.
groups:
  - name: use
    rules:
      # container="" is the sum over a pod's containers; id="/" is the node. /metrics/resource has some of the names, too.
      - record: namespace_pod:container_cpu_usage_seconds:rate1m
        expr: >-
          sum by (namespace, pod, node)
          (rate(container_cpu_usage_seconds_total{metrics_path="/metrics/cadvisor", container!=""}[1m]))
      - record: namespace_pod:container_memory_working_set_bytes:sum
        expr: sum by (namespace, pod, node) (container_memory_working_set_bytes{metrics_path="/metrics/cadvisor", container!=""})
      - record: node:cpu_utilization:ratio_rate1m
        expr: rate(container_cpu_usage_seconds_total{id="/"}[1m]) / on (node) machine_cpu_cores
      - record: node:memory_utilization:ratio
        expr: container_memory_working_set_bytes{id="/"} / on (node) machine_memory_bytes
      - record: node:container_requests:ratio
        expr: |
          sum by (node, resource) (
            kube_pod_container_resource_requests{resource=~"cpu|memory"}
            * on (namespace, pod) group_left () max by (namespace, pod) (kube_pod_status_phase{phase=~"Pending|Running"})
          )
          / on (node, resource) kube_node_status_allocatable{resource=~"cpu|memory"}

  - name: control-plane
    rules:
      - record: instance:steersman_raft_save_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(steersman_raft_save_seconds_bucket[5m])))
      - record: verb:apiserver_request_duration_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (verb, le) (rate(apiserver_request_duration_seconds_bucket{verb!~"WATCH|CONNECT"}[5m])))
      # Without streams to pods and nodes, whose errors are those of pods and nodes.
      - record: cluster:apiserver_request_errors:ratio_rate5m
        expr: |
          sum(rate(apiserver_request_total{code=~"5..", verb!="CONNECT"}[5m]))
          / sum(rate(apiserver_request_total{verb!="CONNECT"}[5m]))
