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
      # Evictions use the available space, which leaves out the blocks that are reserved for root.
      - record: node_path:disk_used:ratio
        expr: max by (node, path) (1 - steersman_node_disk_available_bytes / steersman_node_disk_capacity_bytes)
      - record: instance:member_disk_used:ratio
        expr: max by (instance, member_name) (1 - steersman_member_disk_available_bytes / steersman_member_disk_capacity_bytes)

  - name: members
    rules:
      - record: instance:steersman_raft_save_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (instance, member_name, le) (rate(steersman_raft_save_seconds_bucket[5m])))
      - record: verb:apiserver_request_duration_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (verb, le) (rate(apiserver_request_duration_seconds_bucket{verb!~"WATCH|CONNECT"}[5m])))
      # Without streams to pods and nodes, whose errors are those of pods and nodes.
      - record: cluster:apiserver_request_errors:ratio_rate5m
        expr: |
          sum(rate(apiserver_request_total{code=~"5..", verb!="CONNECT"}[5m]))
          / sum(rate(apiserver_request_total{verb!="CONNECT"}[5m]))

  # Envoy counts a request for its route when it has a connection to a pod, and counts a status code when it answers.
  # A request whose client gives up has no code. If that happens while Envoy connects, only the backend counts it.
  - name: routes
    rules:
      - record: envoy_route:answered_requests:rate1m
        expr: |
          sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq[1m]))
          or 0 * group by (envoy_route) (envoy_vhost_route_upstream_rq_total)
      - record: envoy_route:unanswered_requests:rate1m
        expr: |
          clamp_min(
            sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq_total[1m]))
            - (sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq_retry[1m])) or 0 * envoy_route:answered_requests:rate1m)
            - envoy_route:answered_requests:rate1m,
            0
          )
          or 0 * envoy_route:answered_requests:rate1m
      - record: envoy_route:requests:rate1m
        expr: envoy_route:answered_requests:rate1m + envoy_route:unanswered_requests:rate1m
      - record: envoy_route:failed_requests:rate1m
        expr: |
          envoy_route:unanswered_requests:rate1m
          + sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq{envoy_response_code=~"5.."}[1m]))
          or envoy_route:unanswered_requests:rate1m
      - record: envoy_cluster:cancelled_requests:rate1m
        expr: sum by (envoy_cluster_name) (rate(envoy_cluster_upstream_rq_cancelled{envoy_cluster_name=~".+/.+"}[1m]))
      - record: cluster:failed_requests:ratio_rate1m
        expr: |
          sum(envoy_route:failed_requests:rate1m or envoy_cluster:cancelled_requests:rate1m)
          / (sum(envoy_route:requests:rate1m or envoy_cluster:cancelled_requests:rate1m) > 0)

  # Alerts leave out these pods, so that one cause does not fill a page with its symptoms.
  - name: symptoms
    rules:
      - record: node:kube_node_status_condition:failing
        expr: |
          group by (node) (
            kube_node_status_condition{condition="Ready", status="true"} == 0
            or kube_node_status_condition{condition=~"(Memory|Disk|PID)Pressure", status="true"} == 1
          )
      - record: namespace_pod:kube_pod_info:not_ready
        expr: |
          group by (namespace, pod, node) (kube_pod_info)
          unless on (namespace, pod) kube_pod_status_ready{condition="true"} == 1
          unless on (namespace, pod) kube_pod_status_phase{phase=~"Succeeded|Failed"} == 1
      # A stranded pod is on a failing node, or finds no place while a node is failing.
      - record: namespace_pod:kube_pod_info:stranded
        expr: |
          namespace_pod:kube_pod_info:not_ready and on (node) node:kube_node_status_condition:failing
          or (
            namespace_pod:kube_pod_info:not_ready
            and on (namespace, pod) kube_pod_status_unschedulable
            and on () node:kube_node_status_condition:failing
          )
      - record: namespace_workload:kube_pod_info:stranded
        expr: |
          group by (namespace, workload, workload_type) (
            namespace_workload_pod:kube_pod_owner:relabel and on (namespace, pod) namespace_pod:kube_pod_info:stranded
          )
      # The creation times of owned pods that are not ready, or whose container has ended lately.
      - record: namespace_pod:kube_pod_created:troubled
        expr: |
          max by (namespace, pod) (kube_pod_created)
          * on (namespace, pod) group_right ()
          group by (namespace, pod, created_by_name) (kube_pod_info{created_by_name!=""})
          and on (namespace, pod) (
            namespace_pod:kube_pod_info:not_ready
            or time() - kube_pod_container_status_last_terminated_timestamp < 600
          )
          unless on (namespace, pod) namespace_pod:kube_pod_info:stranded
      # Three pods stand for all troubled pods of their owner.
      - record: namespace_pod:kube_pod_info:suppressed
        expr: |
          group by (namespace, pod) (
            namespace_pod:kube_pod_info:stranded
            or (
              namespace_pod:kube_pod_created:troubled
              unless bottomk by (namespace, created_by_name) (3, namespace_pod:kube_pod_created:troubled)
            )
          )
      # Nothing writes to these claims, so they may be full.
      - record: namespace_persistentvolumeclaim:access_mode:read_only
        expr: |
          group by (namespace, persistentvolumeclaim) (kube_persistentvolumeclaim_access_mode{access_mode="ReadOnlyMany"})
          unless on (namespace, persistentvolumeclaim) kube_persistentvolumeclaim_access_mode{access_mode!="ReadOnlyMany"}
