# What dashboards, alerts and people ask for often, computed once. Names say: what is left of the labels : what is measured : how.
# alerts.yml explains the use of last_over_time, and unknown.yml what happens without data.
groups:
  - name: use
    rules:
      # container="" is the sum over a pod's containers; id="/" is the node.
      - record: namespace_pod:container_cpu_usage_seconds:rate1m
        expr: >-
          sum by (namespace, pod, node)
          (rate(container_cpu_usage_seconds_total{job="kubelet", metrics_path="/metrics/cadvisor", container!=""}[1m]))
      - record: namespace_pod:container_memory_working_set_bytes:sum
        expr: |
          sum by (namespace, pod, node)
          (container_memory_working_set_bytes{job="kubelet", metrics_path="/metrics/cadvisor", container!=""})
      - record: node:cpu_utilization:ratio_rate1m
        expr: |
          rate(container_cpu_usage_seconds_total{job="kubelet", id="/"}[1m])
          / on (node) machine_cpu_cores{job="kubelet"}
      - record: node:memory_utilization:ratio
        expr: |
          last_over_time(container_memory_working_set_bytes{job="kubelet", id="/"}[1m])
          / on (node) max by (node) (last_over_time(machine_memory_bytes{job="kubelet"}[1m]))
      - record: node:container_requests:ratio
        expr: |
          sum by (node, resource) (
            kube_pod_container_resource_requests{job="kube-state-metrics", resource=~"cpu|memory"}
            * on (namespace, pod) group_left ()
            max by (namespace, pod) (kube_pod_status_phase{job="kube-state-metrics", phase=~"Pending|Running"})
          )
          / on (node, resource) kube_node_status_allocatable{job="kube-state-metrics", resource=~"cpu|memory"}
      # Evictions use the available space, which leaves out the blocks that are reserved for root.
      - record: node_path:disk_used:ratio
        expr: |
          max by (node, path) (
            1 - last_over_time(steersman_node_disk_available_bytes[1m]) / last_over_time(steersman_node_disk_capacity_bytes[1m])
          )
      - record: instance:member_disk_used:ratio
        expr: |
          max by (instance, member_name) (
            1 - last_over_time(steersman_member_disk_available_bytes[1m])
            / last_over_time(steersman_member_disk_capacity_bytes[1m])
          )

  - name: members
    rules:
      - record: instance:steersman_raft_save_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (instance, member_name, le) (rate(steersman_raft_save_seconds_bucket[5m])))
      - record: cluster:members_started:count15m
        expr: count(time() - last_over_time(process_start_time_seconds{job="apiserver"}[15m]) < 900) or vector(0)
      - record: verb:apiserver_request_duration_seconds:p99_5m
        expr: |
          histogram_quantile(
            0.99, sum by (verb, le) (rate(apiserver_request_duration_seconds_bucket{job="apiserver", verb!~"WATCH|CONNECT"}[5m]))
          )
      # Without streams to pods and nodes, whose errors are those of pods and nodes.
      - record: cluster:apiserver_request_errors:ratio_rate5m
        expr: |
          sum(rate(apiserver_request_total{job="apiserver", code=~"5..", verb!="CONNECT"}[5m]))
          / sum(rate(apiserver_request_total{job="apiserver", verb!="CONNECT"}[5m]))

  # Envoy counts a request for its route when it has a connection to a pod, and counts a status code when it answers.
  # A request whose client gives up has no code. If that happens while Envoy connects, only the backend counts it.
  # The agent counts the errors of invalid routes, which Envoy answers itself.
  - name: routes
    rules:
      - record: envoy_route:answered_requests:rate1m
        expr: |
          sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq{job="envoy"}[1m]))
          or 0 * group by (envoy_route) (last_over_time(envoy_vhost_route_upstream_rq_total{job="envoy"}[1m]))
      - record: envoy_route:unanswered_requests:rate1m
        expr: |
          clamp_min(
            sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq_total{job="envoy"}[1m]))
            - (
              sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq_retry{job="envoy"}[1m]))
              or 0 * envoy_route:answered_requests:rate1m
            )
            - envoy_route:answered_requests:rate1m,
            0
          )
          or 0 * envoy_route:answered_requests:rate1m
      - record: envoy_route:invalid_requests:rate1m
        expr: sum by (envoy_route) (rate(steersman_envoy_route_errors_total[1m])) > 0
      # Envoy also counts the requests of `steer why`, so the agents' count of visitors limits its figures.
      - record: envoy_route:visitors:rate1m
        expr: sum by (envoy_route) (rate(steersman_envoy_route_requests_total{job="envoy"}[1m]))
      - record: envoy_route:forwarded_requests:rate1m
        expr: |
          envoy_route:visitors:rate1m < envoy_route:answered_requests:rate1m + envoy_route:unanswered_requests:rate1m
          or envoy_route:answered_requests:rate1m + envoy_route:unanswered_requests:rate1m
      - record: envoy_route:requests:rate1m
        expr: |
          envoy_route:forwarded_requests:rate1m + envoy_route:invalid_requests:rate1m
          or envoy_route:forwarded_requests:rate1m
          or envoy_route:invalid_requests:rate1m
      - record: envoy_route:failed_answers:rate1m
        expr: |
          envoy_route:unanswered_requests:rate1m
          + sum by (envoy_route) (rate(envoy_vhost_route_upstream_rq{job="envoy", envoy_response_code=~"5.."}[1m]))
          or envoy_route:unanswered_requests:rate1m
      - record: envoy_route:failed_forwarded_requests:rate1m
        expr: envoy_route:visitors:rate1m < envoy_route:failed_answers:rate1m or envoy_route:failed_answers:rate1m
      - record: envoy_route:failed_requests:rate1m
        expr: |
          envoy_route:failed_forwarded_requests:rate1m + envoy_route:invalid_requests:rate1m
          or envoy_route:failed_forwarded_requests:rate1m
          or envoy_route:invalid_requests:rate1m
      - record: envoy_route:failed_requests:ratio_rate1m
        expr: envoy_route:failed_requests:rate1m / (envoy_route:requests:rate1m > 0)
      # The routes on which a request got no pod in time, and none has succeeded since. A route stays for five minutes,
      # and then until its object is fine. The agent refuses such a request, so Envoy does not count it.
      - record: envoy_route:timed_out:latest
        expr: |
          (
            group by (envoy_route, namespace, object) (
              label_replace(label_replace(label_replace(
                increase(steersman_ingress_hold_refused_total{job="envoy", reason="timeout"}[1m]) > 0,
                "object", "ingress/$1", "ingress", "(.+)"),
                "object", "httproute/$1", "httproute", "(.+)"),
                "object", "grpcroute/$1", "grpcroute", "(.+)")
            )
            or envoy_route:timed_out:latest
            and on (envoy_route) increase(steersman_ingress_hold_refused_total{job="envoy", reason="timeout"}[5m]) > 0
            or envoy_route:timed_out:latest and on (namespace, object) object:steersman_object_health:recent
          )
          unless on (envoy_route) envoy_route:failed_requests:ratio_rate1m < 0.99
      - record: envoy_cluster:cancelled_requests:rate1m
        expr: |
          sum by (envoy_cluster_name) (rate(envoy_cluster_upstream_rq_cancelled{job="envoy", envoy_cluster_name=~".+/.+"}[1m]))
      - record: cluster:failed_requests:ratio_rate1m
        expr: |
          sum(envoy_route:failed_requests:rate1m or envoy_cluster:cancelled_requests:rate1m)
          / (sum(envoy_route:requests:rate1m or envoy_cluster:cancelled_requests:rate1m) > 0)

  # The members judge each object's health (control/steersman_control/insight/health), and export those that are not fine.
  - name: health
    rules:
      # An object stays wrong for a minute, or for five if it does not become fine, so that flapping restarts no timer.
      # The last value of another state counts only while scrapes fail. A claim or Service that nothing uses is no problem.
      - record: object:steersman_object_health:recent
        expr: |
          group by (group, kind, namespace, name, object, origin, state) (
            last_over_time(steersman_object_health{job="kube-state-metrics", state="wrong"}[1m])
            or last_over_time(steersman_object_health{job="kube-state-metrics", state="wrong"}[5m])
              and ignoring (state, reason)
                last_over_time(steersman_object_health{job="kube-state-metrics", state!="wrong", reason!="Unused"}[1m])
            or steersman_object_health{job="kube-state-metrics", reason!~"NoConsumer|Unused"}
            or last_over_time(steersman_object_health{job="kube-state-metrics", reason!~"NoConsumer|Unused"}[1m]) and on (job) up == 0
          )
      # The reasons of each problem, for the texts of its alerts. Those of waiting objects count only if none is wrong.
      - record: origin:steersman_object_health:reasons
        expr: |
          group by (namespace, origin, reason) (last_over_time(steersman_object_health{job="kube-state-metrics", state="wrong"}[5m]))
          or on (namespace, origin)
          group by (namespace, origin, reason) (last_over_time(steersman_object_health{job="kube-state-metrics"}[1m]))
      # The same objects with the labels of the alerts: the usual kinds have no group, and two have a short name.
      - record: object:steersman_object_health:named
        expr: |
          label_replace(
            label_replace(
              label_replace(object:steersman_object_health:recent, "group", "", "group", "apps|batch|autoscaling"),
              "object", "pvc/$1", "object", "persistentvolumeclaim/(.*)"
            ),
            "object", "hpa/$1", "object", "horizontalpodautoscaler/(.*)"
          )
      # The objects that may have an alert. A failing node has one for all its effects. Each step of a rollout restarts
      # the timers.
      - record: object:steersman_object_health:alerting
        expr: |
          object:steersman_object_health:named
          unless on (origin) last_over_time(
            steersman_object_health{job="kube-state-metrics", group="", kind="Node", reason=~"NodeNotReady|Pressure|Failed"}[1m]
          )
          unless on (group, namespace, object) (
            label_replace(
              idelta(kube_deployment_status_replicas_updated{job="kube-state-metrics"}[1m]) > 0,
              "object", "deployment/$1", "deployment", "(.*)"
            )
            or label_replace(
              idelta(kube_statefulset_status_replicas_updated{job="kube-state-metrics"}[1m]) > 0,
              "object", "statefulset/$1", "statefulset", "(.*)"
            )
            or label_replace(
              idelta(kube_daemonset_status_updated_number_scheduled{job="kube-state-metrics"}[1m]) > 0,
              "object", "daemonset/$1", "daemonset", "(.*)"
            )
          )
      # The problem to which an object's alerts belong. A claim's belong to its pods'. A pod's can outlast its problem.
      - record: object:steersman_object_health:origin
        expr: |
          group by (group, namespace, object, origin) (
            label_replace(
              last_over_time(kube_pod_spec_volumes_persistentvolumeclaims_info{job="kube-state-metrics"}[1m])
              * on (namespace, pod) group_left (origin) topk by (namespace, pod) (
                1, label_join(object:steersman_object_health:alerting{group="", kind="Pod"}, "pod", "", "name")
              ),
              "object", "pvc/$1", "persistentvolumeclaim", "(.*)"
            )
            or on (group, namespace, object) object:steersman_object_health:alerting
            or on (group, namespace, object) last_over_time(object:steersman_object_health:alerting[1m])
            or on (group, namespace, object) last_over_time(object:steersman_object_health:alerting{kind="Pod"}[15m])
            or on (group, namespace, object) label_replace(
              label_join(
                last_over_time(namespace_workload_pod:kube_pod_owner:relabel{workload_type!="barepod"}[1m])
                and on (namespace, pod) namespace_pod:kube_pod_created:troubled,
                "origin", "/", "workload_type", "workload"
              ),
              "object", "pod/$1", "pod", "(.*)"
            )
          )

  # For the alerts that are not about an object's health. One cause must not fill a page with its symptoms.
  - name: symptoms
    rules:
      - record: namespace_pod:kube_pod_info:not_ready
        expr: |
          group by (namespace, pod, node) (last_over_time(kube_pod_info{job="kube-state-metrics"}[1m]))
          unless on (namespace, pod) last_over_time(kube_pod_status_ready{job="kube-state-metrics", condition="true"}[1m]) == 1
          unless on (namespace, pod)
            last_over_time(kube_pod_status_phase{job="kube-state-metrics", phase=~"Succeeded|Failed"}[1m]) == 1
      # A stranded pod is on a failing node, or finds no place while a node is failing.
      - record: namespace_pod:kube_pod_info:stranded
        expr: |
          namespace_pod:kube_pod_info:not_ready and on (node) node:kube_node_status_condition:failing
          or (
            namespace_pod:kube_pod_info:not_ready
            and on (namespace, pod) last_over_time(kube_pod_status_unschedulable{job="kube-state-metrics"}[1m])
            and on () node:kube_node_status_condition:failing
          )
      - record: namespace_workload:kube_pod_info:stranded
        expr: |
          group by (namespace, workload, workload_type) (
            last_over_time(namespace_workload_pod:kube_pod_owner:relabel[1m])
            and on (namespace, pod) namespace_pod:kube_pod_info:stranded
          )
      # The creation times of owned pods that are not ready, or whose container has ended lately.
      - record: namespace_pod:kube_pod_created:troubled
        expr: |
          max by (namespace, pod) (last_over_time(kube_pod_created{job="kube-state-metrics"}[1m]))
          * on (namespace, pod) group_right ()
          group by (namespace, pod, created_by_name) (
            last_over_time(kube_pod_info{job="kube-state-metrics", created_by_name!=""}[1m])
          )
          and on (namespace, pod) (
            namespace_pod:kube_pod_info:not_ready
            or time() - last_over_time(kube_pod_container_status_last_terminated_timestamp{job="kube-state-metrics"}[1m]) < 600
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
          group by (namespace, persistentvolumeclaim) (
            last_over_time(kube_persistentvolumeclaim_access_mode{job="kube-state-metrics", access_mode="ReadOnlyMany"}[1m])
          )
          unless on (namespace, persistentvolumeclaim)
            last_over_time(kube_persistentvolumeclaim_access_mode{job="kube-state-metrics", access_mode!="ReadOnlyMany"}[1m])
