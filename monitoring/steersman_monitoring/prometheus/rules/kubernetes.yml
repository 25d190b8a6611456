# Series that dashboards for Kubernetes expect, such as kubernetes-mixin's.
#
# These panels of such dashboards have no data:
# - OOM events, restarts, throttling, unscheduled pods and API errors, until there is a problem.
# - Goroutines, PLEG, the kubelet's API requests, network programming, volume scheduling and deprecated resources,
#   because Steersman has no such internals.
# - Hosts' metrics (node_*) without node-exporter. Some also need kubernetes-mixin's node:* rules.
# - CPU, memory and I/O pressure, because agents do not report container_pressure_*.
# - CoreDNS. Steersman's dashboard Network shows its own DNS server.
# These differ:
# - The controller manager and the scheduler are part of the member, and the proxy is part of the agent. The rules below
#   copy their series to the usual jobs, with the CPU and memory of the whole process. So select a job in queries on up,
#   process_* and workqueue_*, or a process counts several times.
# - API server panels show only REST requests. steersman_api_requests_total counts the gRPC calls of steer and the SDK.
# - Containers' disk transfers are 0 if the kernel does not count them for cgroups, as with cgroup v1 on recent kernels.
groups:
  - name: kubernetes-containers
    rules:
      - record: node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m
        expr: >-
          sum by (node, namespace, pod, container)
          (rate(container_cpu_usage_seconds_total{job="kubelet", metrics_path="/metrics/cadvisor", container!=""}[5m]))
      # Earlier versions of the dashboards use this one.
      - record: node_namespace_pod_container:container_cpu_usage_seconds_total:sum_irate
        expr: >-
          sum by (node, namespace, pod, container)
          (irate(container_cpu_usage_seconds_total{job="kubelet", metrics_path="/metrics/cadvisor", container!=""}[1m]))
      - record: node_namespace_pod_container:container_memory_working_set_bytes
        expr: >-
          max by (node, namespace, pod, container)
          (container_memory_working_set_bytes{job="kubelet", metrics_path="/metrics/cadvisor", container!=""})
      - record: node_namespace_pod_container:container_memory_rss
        expr: max by (node, namespace, pod, container) (container_memory_rss{job="kubelet", container!=""})
      - record: node_namespace_pod_container:container_memory_cache
        expr: max by (node, namespace, pod, container) (container_memory_cache{job="kubelet", container!=""})
      - record: node_namespace_pod_container:container_memory_swap
        expr: max by (node, namespace, pod, container) (container_memory_swap{job="kubelet", container!=""})

  # Finished pods reserve nothing.
  - name: kubernetes-reservations
    rules:
      - record: cluster:namespace:pod_cpu:active:kube_pod_container_resource_requests
        expr: >-
          kube_pod_container_resource_requests{job="kube-state-metrics", resource="cpu"}
          and on (namespace, pod) kube_pod_status_phase{job="kube-state-metrics", phase=~"Pending|Running"} == 1
      - record: cluster:namespace:pod_cpu:active:kube_pod_container_resource_limits
        expr: >-
          kube_pod_container_resource_limits{job="kube-state-metrics", resource="cpu"}
          and on (namespace, pod) kube_pod_status_phase{job="kube-state-metrics", phase=~"Pending|Running"} == 1
      - record: cluster:namespace:pod_memory:active:kube_pod_container_resource_requests
        expr: >-
          kube_pod_container_resource_requests{job="kube-state-metrics", resource="memory"}
          and on (namespace, pod) kube_pod_status_phase{job="kube-state-metrics", phase=~"Pending|Running"} == 1
      - record: cluster:namespace:pod_memory:active:kube_pod_container_resource_limits
        expr: >-
          kube_pod_container_resource_limits{job="kube-state-metrics", resource="memory"}
          and on (namespace, pod) kube_pod_status_phase{job="kube-state-metrics", phase=~"Pending|Running"} == 1
      - record: namespace_cpu:kube_pod_container_resource_requests:sum
        expr: sum by (namespace) (cluster:namespace:pod_cpu:active:kube_pod_container_resource_requests)
      - record: namespace_cpu:kube_pod_container_resource_limits:sum
        expr: sum by (namespace) (cluster:namespace:pod_cpu:active:kube_pod_container_resource_limits)
      - record: namespace_memory:kube_pod_container_resource_requests:sum
        expr: sum by (namespace) (cluster:namespace:pod_memory:active:kube_pod_container_resource_requests)
      - record: namespace_memory:kube_pod_container_resource_limits:sum
        expr: sum by (namespace) (cluster:namespace:pod_memory:active:kube_pod_container_resource_limits)

  # Each pod has exactly one workload, so that queries can join on it.
  - name: kubernetes-workloads
    rules:
      - record: namespace_workload_pod:kube_pod_owner:relabel
        labels: {workload_type: deployment}
        expr: |
          group by (namespace, workload, pod) (
            label_join(kube_pod_info{job="kube-state-metrics", created_by_kind="ReplicaSet"}, "replicaset", "", "created_by_name")
            * on (namespace, replicaset) group_left (workload)
            topk by (namespace, replicaset) (1,
              label_join(
                kube_replicaset_owner{job="kube-state-metrics", owner_kind="Deployment", owner_is_controller="true"},
                "workload", "", "owner_name"
              )
            )
          )
      - record: namespace_workload_pod:kube_pod_owner:relabel
        labels: {workload_type: replicaset}
        expr: |
          group by (namespace, workload, pod) (
            label_join(kube_pod_info{job="kube-state-metrics", created_by_kind="ReplicaSet"}, "workload", "", "created_by_name")
            unless on (namespace, workload)
            label_join(
              kube_replicaset_owner{job="kube-state-metrics", owner_kind="Deployment", owner_is_controller="true"},
              "workload", "", "replicaset"
            )
          )
      - record: namespace_workload_pod:kube_pod_owner:relabel
        labels: {workload_type: statefulset}
        expr: >-
          group by (namespace, workload, pod)
          (label_join(kube_pod_info{job="kube-state-metrics", created_by_kind="StatefulSet"}, "workload", "", "created_by_name"))
      - record: namespace_workload_pod:kube_pod_owner:relabel
        labels: {workload_type: daemonset}
        expr: >-
          group by (namespace, workload, pod)
          (label_join(kube_pod_info{job="kube-state-metrics", created_by_kind="DaemonSet"}, "workload", "", "created_by_name"))
      - record: namespace_workload_pod:kube_pod_owner:relabel
        labels: {workload_type: job}
        expr: >-
          group by (namespace, workload, pod)
          (label_join(kube_pod_info{job="kube-state-metrics", created_by_kind="Job"}, "workload", "", "created_by_name"))
      - record: namespace_workload_pod:kube_pod_owner:relabel
        labels: {workload_type: barepod}
        expr: |
          group by (namespace, workload, pod) (
            label_join(kube_pod_info{job="kube-state-metrics", created_by_kind=""}, "workload", "", "pod")
          )
      # The pods of operators. Their type is the kind of their owner.
      - record: namespace_workload_pod:kube_pod_owner:relabel
        expr: |
          group by (namespace, workload, workload_type, pod) (
            label_join(
              label_join(
                kube_pod_info{job="kube-state-metrics", created_by_kind!~"ReplicaSet|StatefulSet|DaemonSet|Job|"},
                "workload", "", "created_by_name"
              ),
              "workload_type", "", "created_by_kind"
            )
          )
      # The name in kube-state-metrics 1.
      - record: kube_hpa_labels
        expr: |
          label_join(kube_horizontalpodautoscaler_labels{job="kube-state-metrics"}, "hpa", "", "horizontalpodautoscaler")

  # A request misses the objective if it fails with a server error, or is slow. Kubernetes allows 1 s for one object, 5 s
  # for a namespace's list and 30 s for a cluster's list.
  - name: kubernetes-api
    interval: 1m
    rules:
      # The series for the code 500 makes an error ratio 0 instead of empty.
      - record: code_resource:apiserver_request_total:rate5m
        labels: {verb: read}
        expr: |
          sum by (code, resource) (rate(apiserver_request_total{job="apiserver", verb=~"GET|LIST"}[5m]))
          or label_replace(
            0 * group by (resource) (apiserver_request_total{job="apiserver", verb=~"GET|LIST"}), "code", "500", "", ""
          )
      - record: code_resource:apiserver_request_total:rate5m
        labels: {verb: write}
        expr: |
          sum by (code, resource) (rate(apiserver_request_total{job="apiserver", verb=~"POST|PUT|PATCH|DELETE"}[5m]))
          or label_replace(
            0 * group by (resource) (
              apiserver_request_total{job="apiserver", verb=~"POST|PUT|PATCH|DELETE"}
            ), "code", "500", "", ""
          )
      - record: cluster_quantile:apiserver_request_sli_duration_seconds:histogram_quantile
        labels: {verb: read, quantile: "0.99"}
        expr: |
          0 < histogram_quantile(0.99,
            sum by (resource, le) (rate(apiserver_request_sli_duration_seconds_bucket{job="apiserver", verb=~"GET|LIST"}[5m]))
          )
      - record: cluster_quantile:apiserver_request_sli_duration_seconds:histogram_quantile
        labels: {verb: write, quantile: "0.99"}
        expr: |
          0 < histogram_quantile(0.99,
            sum by (resource, le) (
              rate(apiserver_request_sli_duration_seconds_bucket{job="apiserver", verb=~"POST|PUT|PATCH|DELETE"}[5m])
            )
          )
      - record: verb:apiserver_request_total:rate5m
        expr: sum by (verb) (code_resource:apiserver_request_total:rate5m)
      - record: verb:apiserver_request_missed:rate5m
        labels: {verb: read}
        expr: |
          sum(code_resource:apiserver_request_total:rate5m{verb="read", code=~"5.."})
          + sum(rate(apiserver_request_sli_duration_seconds_count{job="apiserver", verb=~"GET|LIST"}[5m]))
          - sum(
            rate(
              apiserver_request_sli_duration_seconds_bucket{job="apiserver", verb=~"GET|LIST", scope=~"resource|", le="1.0"}[5m]
            )
            or rate(
              apiserver_request_sli_duration_seconds_bucket{job="apiserver", verb=~"GET|LIST", scope="namespace", le="5.0"}[5m]
            )
            or rate(
              apiserver_request_sli_duration_seconds_bucket{job="apiserver", verb=~"GET|LIST", scope="cluster", le="30.0"}[5m]
            )
          )
      - record: verb:apiserver_request_missed:rate5m
        labels: {verb: write}
        expr: |
          sum(code_resource:apiserver_request_total:rate5m{verb="write", code=~"5.."})
          + sum(rate(apiserver_request_sli_duration_seconds_count{job="apiserver", verb=~"POST|PUT|PATCH|DELETE"}[5m]))
          - sum(rate(apiserver_request_sli_duration_seconds_bucket{job="apiserver", verb=~"POST|PUT|PATCH|DELETE", le="1.0"}[5m]))
      - record: apiserver_request:availability30d
        expr: |
          1 - sum_over_time(verb:apiserver_request_missed:rate5m[30d]) / sum_over_time(verb:apiserver_request_total:rate5m[30d])
      - record: apiserver_request:availability30d
        labels: {verb: all}
        expr: |
          1 - sum(sum_over_time(verb:apiserver_request_missed:rate5m[30d]))
          / sum(sum_over_time(verb:apiserver_request_total:rate5m[30d]))

  # Members contain the controllers and the scheduler, and agents contain the Service proxy. Dashboards select these by
  # the jobs of Kubernetes' separate programs, so their series are copied there. A process's figures are those of the whole
  # member or agent. `up` is copied only while it is 1, because TargetDown would report one target several times.
  - name: kube-controller-manager
    rules:
      - record: up
        labels: &controller-manager {job: kube-controller-manager}
        expr: up{job="apiserver"} == 1
      - record: process_cpu_seconds_total
        labels: *controller-manager
        expr: process_cpu_seconds_total{job="apiserver"}
      - record: process_resident_memory_bytes
        labels: *controller-manager
        expr: process_resident_memory_bytes{job="apiserver"}
      - record: workqueue_adds_total
        labels: *controller-manager
        expr: workqueue_adds_total{job="apiserver"}
      - record: workqueue_depth
        labels: *controller-manager
        expr: workqueue_depth{job="apiserver"}
      - record: workqueue_queue_duration_seconds_bucket
        labels: *controller-manager
        expr: workqueue_queue_duration_seconds_bucket{job="apiserver"}
      - record: rest_client_requests_total
        labels: *controller-manager
        expr: steersman_client_requests_total{client="controllers"}
      - record: rest_client_request_duration_seconds_bucket
        labels: *controller-manager
        expr: steersman_client_request_duration_seconds_bucket{client="controllers"}

  - name: kube-scheduler
    rules:
      - record: up
        labels: &scheduler {job: kube-scheduler}
        expr: up{job="apiserver"} == 1
      - record: process_cpu_seconds_total
        labels: *scheduler
        expr: process_cpu_seconds_total{job="apiserver"}
      - record: process_resident_memory_bytes
        labels: *scheduler
        expr: process_resident_memory_bytes{job="apiserver"}
      - record: scheduler_scheduling_attempt_duration_seconds_bucket
        labels: *scheduler
        expr: steersman_scheduler_decision_seconds_bucket
      - record: scheduler_scheduling_attempt_duration_seconds_count
        labels: *scheduler
        expr: steersman_scheduler_decision_seconds_count
      - record: scheduler_scheduling_algorithm_duration_seconds_bucket
        labels: *scheduler
        expr: steersman_scheduler_decision_seconds_bucket
      - record: scheduler_scheduling_algorithm_duration_seconds_count
        labels: *scheduler
        expr: steersman_scheduler_decision_seconds_count
      - record: scheduler_pod_scheduling_sli_duration_seconds_bucket
        labels: *scheduler
        expr: steersman_scheduler_pod_seconds_bucket
      - record: scheduler_pod_scheduling_sli_duration_seconds_count
        labels: *scheduler
        expr: steersman_scheduler_pod_seconds_count
      - record: rest_client_requests_total
        labels: *scheduler
        expr: steersman_client_requests_total{client="scheduler"}
      - record: rest_client_request_duration_seconds_bucket
        labels: *scheduler
        expr: steersman_client_request_duration_seconds_bucket{client="scheduler"}

  - name: kube-proxy
    rules:
      - record: up
        labels: &proxy {job: kube-proxy}
        expr: up{job="kubelet", metrics_path="/metrics"} == 1
      - record: process_cpu_seconds_total
        labels: *proxy
        expr: process_cpu_seconds_total{job="kubelet", metrics_path="/metrics"}
      - record: process_resident_memory_bytes
        labels: *proxy
        expr: process_resident_memory_bytes{job="kubelet", metrics_path="/metrics"}
      - record: kubeproxy_sync_proxy_rules_duration_seconds_bucket
        labels: *proxy
        expr: steersman_proxy_sync_seconds_bucket
      - record: kubeproxy_sync_proxy_rules_duration_seconds_count
        labels: *proxy
        expr: steersman_proxy_sync_seconds_count
