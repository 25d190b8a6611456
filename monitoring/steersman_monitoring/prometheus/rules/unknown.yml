# Decides when missing data holds an alert. A firing alert ends only on data that shows its end.
#
# Each rule `alert:unknown` selects the firing alerts that one `cause` leaves without data. `alert:held` has them all, and
# the last line of each rule in alerts.yml reads it. Pending alerts are not held, so missing data starts none: their timers
# survive a minute without data, and then restart.
#
# - Prometheus reaches no member, or the one that it asks for the objects' state has no leader: all alerts are held.
# - A member or an agent does not answer: the alerts about it are held until it answers, or is removed.
# - A node fails: the alerts about its pods, their workloads and their claims are held until the workload is healthy on
#   any node, or is deleted.
# - A failing route gets no requests, and its Ingress is wrong or a proxy does not answer: its alerts are held until
#   requests succeed, the route is deleted, or that cause ends.
#
# A hold lasts 90 seconds longer than the silence, until rates and recorded series are complete again.
# The standby Prometheus borrows the rules that need only the members (monitoring/steersman_monitoring/standby.py).
groups:
  - name: unknown
    rules:
      # A target that is removed, such as the agent of a deleted node, has no `up`, and is not silent.
      - record: target:up:silent
        expr: max_over_time(up{job=~"apiserver|kube-state-metrics|kubelet|envoy"}[30s]) == 0 and up
      # The last two clauses are for a restart of Prometheus itself.
      - record: target:up:unknown
        expr: |
          up{job=~"apiserver|kube-state-metrics|kubelet|envoy"}
          and (
            up == 0
            or last_over_time(target:up:silent[90s])
            or up unless last_over_time(up[1m])
            or up and on () time() - process_start_time_seconds{job="prometheus"} < 120
          )
      # The labels are those of the alerts' expressions, with `alertname` and `object`.
      - record: alert:firing
        expr: |
          group without (alertstate, severity, rank, command, host) (
            ALERTS{alertstate="firing", rank!="", alertname!~"Watchdog|SteersmanNoLeader|SteersmanReceiverFailing"}
          )

      # Nearly all data passes the address that serves the objects' state.
      - record: alert:unknown
        labels: {cause: state}
        expr: alert:firing and on () target:up:unknown{job="kube-state-metrics"}

      # The leader speaks for the control plane, once it has led for a while.
      - record: alert:unknown
        labels: {cause: leader}
        expr: |
          (
            alert:firing{object=~"cluster|backups|(member|webhook|secret)/.*", instance="", alertname!="SteersmanHealthTruncated"}
            or alert:firing{alertname="SteersmanUsageUnknown"}
          )
          and on () up{job=~"apiserver|kube-state-metrics"}
          unless on () (
            steersman_raft_is_leader and min_over_time(steersman_raft_is_leader[90s]) == 1
            unless on (instance) target:up:unknown{job="apiserver"}
          )

      # A member that is down may also leave the list of targets.
      - record: alert:unknown
        labels: {cause: member}
        expr: |
          alert:firing{instance!=""} and on (instance) target:up:unknown{job="apiserver"}
          or alert:firing{member_name!=""}
          and on (member_name) label_join(last_over_time(ALERTS{host!=""}[90s]), "member_name", "", "host")

      # The other conditions of a node that is not Ready are out of date.
      - record: alert:unknown
        labels: {cause: node}
        expr: |
          alert:firing{node!="", alertname!="KubeNodeNotReady"}
          and on (node) last_over_time(node_condition:kube_node_status_condition:fault{condition="Ready"}[90s])

      # What an agent measures. A claim may be on any node, until one reports it again.
      - record: alert:unknown
        labels: {cause: agent}
        expr: |
          alert:firing{node!="", alertname!~"KubeNode.*|SteersmanPodNetworkBroken|SteersmanUsageUnknown"}
          and on (node) target:up:unknown{job=~"kubelet|envoy"}
          or alert:firing{alertname=~"CPUThrottlingHigh|ContainerOOMKilled"}
          and on (namespace, pod) (
            kube_pod_info{job="kube-state-metrics"} and on (node) target:up:unknown{job="kubelet"}
            unless on (namespace, pod) kube_pod_deletion_timestamp{job="kube-state-metrics"}
          )
          or alert:firing{alertname=~"KubePersistentVolume.*FillingUp"}
          and on () target:up:unknown{job="kubelet"}
          and on (namespace, persistentvolumeclaim) kube_persistentvolumeclaim_info{job="kube-state-metrics"}
          unless on (namespace, persistentvolumeclaim) kubelet_volume_stats_capacity_bytes{job="kubelet"}

      # Without requests, nothing shows that a route works again. That counts while its object is wrong, or while a silent
      # proxy may have the requests. A route or backend that the other proxies do not know is deleted.
      - record: alert:unknown
        labels: {cause: requests}
        expr: |
          (
            alert:firing{alertname="SteersmanRouteFailing"}
            and on (namespace, object) object:steersman_object_health:recent{state="wrong"}
            or alert:firing{alertname=~"SteersmanRouteFailing|SteersmanBackendUnreachable"}
            and on () target:up:unknown{job="envoy"}
            unless (
              alert:firing
              and on () (up{job="envoy"} unless target:up:unknown)
              unless on (envoy_route, envoy_cluster_name)
                (envoy_route:requests:rate1m or envoy_cluster:cancelled_requests:rate1m)
            )
          )
          unless on (envoy_route, envoy_cluster_name) (
            envoy_route:failed_requests:ratio_rate1m <= 0.05
            or sum by (envoy_cluster_name) (rate(envoy_cluster_upstream_rq_total{job="envoy"}[1m])) > 0
          )

      # A failing node hides an object's own problem. The alert ends when the object is fine, and at the latest 15 minutes
      # after the node has stopped affecting it. It is also held while the members cannot judge the object.
      - record: alert:unknown
        labels: {cause: health}
        expr: |
          alert:firing{alertname=~"Kube.*|SteersmanObjectUnhealthy|SteersmanApplicationFailing", node=""}
          and on (namespace, object) (
            (object:steersman_object_health:named or object:steersman_object_health:recent)
            and on (kind, namespace, name) (
              last_over_time(object:steersman_object_health:recent{kind!~"Pod|Node", origin=~"node/.*"}[15m])
              or last_over_time(steersman_object_health{job="kube-state-metrics", reason="NotJudged"}[90s])
            )
          )

      # The same for a pod, which can stay on a dead node for ever. Its alert ends when it is ready, or its workload is fine.
      - record: alert:unknown
        labels: {cause: pod}
        expr: |
          alert:firing{object=~"pod/.*"}
          and on (namespace, object) label_replace(
            (
              last_over_time(kube_pod_info{job="kube-state-metrics"}[1m])
              and on (node) last_over_time(node_condition:kube_node_status_condition:fault[90s])
              unless on (namespace, pod) min_over_time(kube_pod_status_ready{job="kube-state-metrics", condition="true"}[90s]) == 1
            )
            unless on (namespace, pod) (
              label_join(
                namespace_workload_pod:kube_pod_owner:relabel{workload_type=~"deployment|replicaset|statefulset|daemonset|job"},
                "object", "/", "workload_type", "workload"
              )
              unless on (namespace, object) object:steersman_object_health:recent
            ),
            "object", "pod/$1", "pod", "(.*)"
          )

      # Beyond its limit, the metric of health leaves out objects. The namespaces take turns, so only the largest lose any.
      - record: namespace:steersman_object_health:truncated
        expr: |
          count by (namespace) (steersman_object_health{job="kube-state-metrics"})
          >= scalar(max(count by (namespace) (steersman_object_health{job="kube-state-metrics"}))) - 1
          and on () steersman_object_health_dropped_series{job="kube-state-metrics"} > 0
      - record: alert:unknown
        labels: {cause: limit}
        expr: |
          (
            alert:firing{alertname=~"Kube(Pod|Image|Service|Deployment|StatefulSet|DaemonSet|Job|PersistentVolumeClaim).*"}
            or alert:firing{alertname=~"KubeHpaNotScaling|SteersmanObjectUnhealthy|SteersmanApplicationFailing"}
          )
          and on (namespace) last_over_time(namespace:steersman_object_health:truncated[90s])

      # A held alert keeps the last value that its text has shown.
      - record: alert:held
        expr: |
          group without (cause) (alert:unknown)
          * ignoring (object) group_left () max without (object) (
            last_over_time(alert:value[5m]) or ignoring (object) alert:held
          )
          or group without (cause) (alert:unknown)

      # This suppresses the symptoms of a node. It comes last, so that those that fire are held first.
      - record: node:kube_node_status_condition:failing
        expr: |
          group by (node) (last_over_time(node_condition:kube_node_status_condition:fault{condition!="PodNetworkProblem"}[1m]))
