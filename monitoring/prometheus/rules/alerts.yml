# Alerting rules, the most urgent first in each group. The severities:
#   critical   something is failing, or the next fault causes an outage: act now
#   warning    it will get worse without intervention: act today
#   info       no action is required
# Names that kubernetes-mixin has too mean the same here. Tests: tests/integration/monitoring/test_rules.py.
groups:
  - name: control-plane
    rules:
      - alert: SteersmanNoLeader
        expr: max(steersman_raft_is_leader) == 0 or absent(steersman_raft_is_leader)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The control plane has no leader
          description: >-
            Writes fail and no pods are rescheduled. Run `steer cluster status` to find the unreachable members, and start them
            until a majority is running. If their disks are lost, restore a snapshot.

      - alert: SteersmanMemberDown
        expr: max by (member) (steersman_raft_member_reachable == 0 and on (instance) steersman_raft_is_leader == 1) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Control plane member {{ $labels.member }} is down"
          description: >-
            The cluster works while a majority of members is reachable. With three members, one more failure stops it. Check the
            host and the member's log, and start the member. If the host is permanently lost, remove the member and add a new
            one.

      - alert: SteersmanSecondCluster
        expr: sum by (peer) (increase(steersman_raft_foreign_messages_total[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Member {{ $labels.peer }} belongs to a second cluster with the same keys"
          description: >-
            It probably has data from before a recovery or a restore. Switch it off, or run
            `sudo steer cluster recover --apply` on its host to join the recovered cluster.

      - alert: SteersmanDiskFailing
        expr: increase(steersman_raft_disk_failures_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of member {{ $labels.instance }} is failing"
          description: >-
            The member cannot write its Raft log and does not take part in the cluster. `steer cluster status` shows the error.
            Free disk space, or move the member to a healthy disk.

      - alert: SteersmanSlowDisk
        expr: instance:steersman_raft_save_seconds:p99_5m > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Syncing the Raft log takes {{ $value | humanizeDuration }} on member {{ $labels.instance }}"
          description: >-
            Every write waits for the disks of a majority of members, and a slow leader can lose its leadership. Look for other
            processes that write to this disk, or move the log to a faster disk.

      - alert: SteersmanLeaderChanges
        expr: max(increase(steersman_raft_leader_changes_total[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "The leader changed {{ $value | printf \"%.0f\" }} times within 15 minutes"
          description: >-
            Writes are blocked during each election. Look for slow disks (SteersmanSlowDisk), CPU starvation on the members, or
            packet loss.

      - alert: SteersmanMemberBehind
        expr: scalar(max(steersman_raft_commit_index)) - steersman_raft_applied_index > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} is {{ $value }} entries behind"
          description: >-
            Reads from this member are stale, and it is not ready to become the leader. It catches up automatically unless its
            disk, CPU or network is too slow. Check its log.

      - alert: SteersmanStoreFull
        expr: steersman_store_live_bytes > steersman_store_quota_bytes
        labels: {severity: critical}
        annotations:
          summary: "The store is full and rejects new objects"
          description: >-
            Delete unused objects. Common causes are finished Jobs, old ReplicaSets and large ConfigMaps. The "Control plane"
            dashboard shows the size of the store.

      - alert: SteersmanStoreNearQuota
        expr: max(steersman_store_live_bytes / steersman_store_quota_bytes) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The store has used {{ $value | humanizePercentage }} of its quota"
          description: >-
            New objects are rejected at 100 %. Find out which objects are accumulating (often a controller creates them in a
            loop), and delete the unused ones.

      - alert: SteersmanSnapshotTooOld
        expr: time() - steersman_snapshot_last_success_timestamp_seconds > 2 * steersman_snapshot_interval_seconds
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} has no recent scheduled snapshot"
          description: >-
            The member has missed a scheduled snapshot. Its log has the reason, which is usually a nearly full disk.

      - alert: SteersmanBackupTooOld
        expr: |
          time() - (max(steersman_backup_last_success_timestamp_seconds) != 0) > 36 * 3600
          unless max(steersman_backup_schedule_deadline_timestamp_seconds) != 0
        labels: {severity: warning}
        annotations:
          summary: "The last complete backup is {{ $value | humanizeDuration }} old"
          description: >-
            Everything written since then would be lost with the cluster's disks. Run `steer backup create` and read its
            errors. A partial backup does not count.

      - alert: SteersmanScheduledBackupOverdue
        expr: time() - (max(steersman_backup_schedule_deadline_timestamp_seconds) != 0) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled backup is overdue by {{ $value | humanizeDuration }}"
          description: >-
            No backup has been completed and verified since the scheduled time. `steer backup schedule status` says why.

      - alert: SteersmanScheduledBackupFailing
        expr: max(steersman_backup_schedule_failing) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Scheduled backups are failing
          description: >-
            A backup, its verification or pruning failed, or the schedule is suspended after a restore.
            `steer backup schedule status` shows the error.

      - alert: SteersmanNoBackup
        expr: max(steersman_backup_last_success_timestamp_seconds) == 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: The cluster has never been backed up
          description: >-
            Scheduled snapshots stay on the members' disks and contain no volume data. Run `steer backup schedule set`.

      - alert: SteersmanCertificateExpiring
        expr: |
          steersman_certificate_expiration_seconds{certificate="member"} - time() < 30 * 86400
          or kubelet_certificate_manager_client_expiration_seconds - time() < 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: >-
            The certificate should have been renewed at half of its lifetime. Check the log on that host for the renewal error.
            When the certificate expires, the host loses its connection to the cluster.

      # Renewal is due when a third of the lifetime is left, so a short-lived certificate alerts only after that.
      - alert: SteersmanIngressCertificateExpiring
        expr: |
          max by (namespace, secret) (steersman_ingress_certificate_expiration_seconds) - time()
          < clamp_max(max by (namespace, secret) (steersman_ingress_certificate_lifetime_seconds) / 4, 21 * 86400)
        labels: {severity: warning}
        annotations:
          summary: "The certificate in Secret {{ $labels.namespace }}/{{ $labels.secret }} expires in {{ $value | humanizeDuration }}"
          description: >-
            An Ingress or Gateway serves this certificate, and clients will reject it when it expires. If it is renewed
            automatically, look for the error with `steer events -n {{ $labels.namespace }}`. Otherwise replace it.

      - alert: SteersmanAuthorityExpiring
        expr: min(steersman_certificate_expiration_seconds{certificate="ca"}) - time() < 180 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The cluster's CA expires in {{ $value | humanizeDuration }}"
          description: >-
            All certificates that the CA signed become invalid when it expires. Replace the CA and every certificate before
            then.

      - alert: KubeClientCertificateExpiration
        expr: |
          histogram_quantile(0.01, sum by (le) (rate(apiserver_client_certificate_expiration_seconds_bucket[5m]))) < 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A client certificate expires within a week"
          description: >-
            The API will reject the client when its certificate expires. Certificates of users and of Prometheus are not renewed
            automatically. Find the old certificate and renew it with `steer-control pki renew`.

      - alert: KubeAPIErrors
        expr: cluster:apiserver_request_errors:ratio_rate5m > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of API requests fail with a server error"
          description: >-
            Check the members' logs for the errors. Writes fail when there is no leader or the store exceeds its quota.

      - alert: KubeWebhookFailing
        expr: sum by (name) (increase(apiserver_admission_webhook_rejection_count{error_type="calling_webhook_error"}[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "Calls to the webhook {{ $labels.name }} fail, so writes are rejected"
          description: >-
            Check that the pods behind the webhook's Service are running. If the webhook is no longer needed, delete its
            ValidatingWebhookConfiguration or MutatingWebhookConfiguration. With `failurePolicy: Ignore`, writes continue
            without it.

      - alert: SteersmanClockJumped
        expr: steersman_clock_jump_seconds != 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of member {{ $labels.instance }} jumped by {{ $value | humanizeDuration }}"
          description: >-
            The member accepts the new time only after it has been stable for 5 minutes. If the time is wrong, correct it before
            then, and check that the host's time daemon is running.

      - alert: SteersmanAuditLost
        expr: increase(steersman_audit_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.instance }} lost audit events: {{ $labels.why }}"
          description: >-
            Check that the directory of `--audit-log-path` is writable, has free space, and is on a fast enough disk.

  - name: nodes
    rules:
      - alert: KubeNodeNotReady
        expr: kube_node_status_condition{condition="Ready", status="true"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} is not Ready"
          description: >-
            Its pods are replaced on other nodes if there is capacity. Run `steer describe node {{ $labels.node }}`, and check
            the host and its steer-node log. If the host is permanently lost, run `steer delete node {{ $labels.node }}`.

      - alert: SteersmanPodsFenced
        expr: increase(steersman_node_fenced_pods_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} lost the control plane and stopped its fenced pods"
          description: >-
            The node's lease expired, and the pods are replaced on other nodes. Check the node's network, and whether the
            control plane members were down.

      - alert: SteersmanServicesStale
        expr: increase(steersman_proxy_sync_failures_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Service rules cannot be updated on {{ $labels.node }}"
          description: >-
            nftables rejected the rules, so connections from this node may be routed to deleted pods. The steer-node log shows
            the failing rule. Look for other programs that modify the table.

      - alert: NodeMemoryHigh
        expr: node:memory_utilization:ratio > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory"
          description: >-
            The kernel may soon OOM-kill containers. Move pods to other nodes, set missing memory limits, or add a node.

      - alert: KubeNodePressure
        expr: kube_node_status_condition{condition=~"(Memory|Disk|PID)Pressure",status="true"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} has {{ $labels.condition }}"
          description: >-
            The node evicts pods and rejects new ones. `steer describe node` shows its events.

      - alert: SteersmanAgentReconnects
        expr: increase(steersman_node_sessions_total[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.node }} keeps reconnecting to the control plane"
          description: >-
            If a disconnection outlasts the node's lease, the agent stops its fenced pods. Look for packet loss, frequent leader
            changes, or CPU starvation on the host.

  - name: workloads
    rules:
      - alert: KubePodCrashLooping
        expr: max_over_time(kube_pod_container_status_waiting_reason{reason="CrashLoopBackOff"}[5m]) >= 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Container {{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.pod }} is crash looping"
          description: >-
            `steer logs -n {{ $labels.namespace }} {{ $labels.pod }} -c {{ $labels.container }} --previous` shows the log of its
            last run. `steer describe pod` shows its exit code.

      - alert: KubePodPending
        expr: max by (namespace, pod) (kube_pod_status_phase{phase="Pending"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Pod {{ $labels.namespace }}/{{ $labels.pod }} has been pending for 10 minutes"
          description: >-
            `steer describe pod -n {{ $labels.namespace }} {{ $labels.pod }}` shows whether it is waiting for node capacity, an
            image or a volume.

      - alert: KubeImagePull
        expr: >-
          max_over_time(kube_pod_container_status_waiting_reason{reason=~"ImagePullBackOff|ErrImagePull|InvalidImageName"}[5m])
          >= 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An image of {{ $labels.namespace }}/{{ $labels.pod }} cannot be pulled"
          description: >-
            `steer describe pod -n {{ $labels.namespace }} {{ $labels.pod }}` shows the registry's error. Check the image name
            and tag, imagePullSecrets, and that the node can reach the registry.

      - alert: ContainerOOMKilled
        expr: increase(container_oom_events_total{container!=""}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Container {{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.pod }} ran out of memory"
          description: >-
            The container was OOM-killed at its memory limit. Raise resources.limits.memory, or find out why its memory usage
            has grown.

      - alert: KubeServiceWithoutBackends
        expr: kube_endpoint_address_available == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.namespace }}/{{ $labels.endpoint }} has no ready pod"
          description: >-
            Connections to the Service are refused. Check that its selector matches pods (`steer describe service`) and that the
            pods are Ready. Delete the Service if it is unused.

      - alert: KubeDeploymentReplicasMismatch
        expr: kube_deployment_spec_replicas > kube_deployment_status_replicas_available
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Deployment {{ $labels.namespace }}/{{ $labels.deployment }} has fewer available replicas than desired"
          description: >-
            Run `steer describe deployment` and `steer get events` to find failing pods or an exhausted quota.

      - alert: KubeDeploymentRolloutStuck
        expr: kube_deployment_status_condition{condition="Progressing", status="false"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The rollout of {{ $labels.namespace }}/{{ $labels.deployment }} is not progressing"
          description: >-
            The new pods do not become Ready. To roll back, run `steer rollout undo deployment/{{ $labels.deployment }} -n
            {{ $labels.namespace }}`.

      - alert: KubeJobFailed
        expr: kube_job_failed{condition="true"} > 0
        labels: {severity: warning}
        annotations:
          summary: "Job {{ $labels.namespace }}/{{ $labels.job_name }} failed"
          description: >-
            Check the logs of the Job's pods. Then delete the Job to clear this alert.

      - alert: KubeHpaNotScaling
        expr: kube_horizontalpodautoscaler_status_condition{condition="ScalingActive", status="false"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The autoscaler {{ $labels.namespace }}/{{ $labels.horizontalpodautoscaler }} cannot get its metrics"
          description: >-
            The replica count stays unchanged. `steer describe hpa` shows which metric is missing. Resource metrics need
            requests on the pods. Other metrics need a rule in the `--autoscaler-metrics` file.

      - alert: SteersmanUsageUnknown
        expr: |
          max by (node) (kube_node_status_condition{condition="Ready", status="true"}) == 1
          unless on (node) steersman_usage_age_seconds
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is Ready but reports no usage metrics"
          description: >-
            `steer top` and autoscalers omit the node and its pods. Check its steer-node log. Either the agent cannot read
            cgroups, or its metrics interval is too long.

      - alert: KubeHpaMaxedOut
        expr: |
          kube_horizontalpodautoscaler_status_current_replicas == kube_horizontalpodautoscaler_spec_max_replicas
          and kube_horizontalpodautoscaler_spec_max_replicas > kube_horizontalpodautoscaler_spec_min_replicas
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The autoscaler {{ $labels.namespace }}/{{ $labels.horizontalpodautoscaler }} is at its maximum"
          description: >-
            The autoscaler cannot add pods if the load increases. Raise maxReplicas if the nodes have capacity.

      - alert: KubePersistentVolumeClaimPending
        expr: kube_persistentvolumeclaim_status_phase{phase="Pending"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is not bound"
          description: >-
            `steer describe pvc` shows the reason. Either no volume matches, or the claim is waiting for a pod that uses it.

      - alert: KubePersistentVolumeFillingUp
        expr: kubelet_volume_stats_available_bytes / (kubelet_volume_stats_capacity_bytes > 0) < 0.1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has less than 10 % of its space left"
          description: Writes fail when the volume is full. Delete data, or raise the claim's storage request.

      - alert: KubePersistentVolumeInodesFillingUp
        expr: kubelet_volume_stats_inodes_free / (kubelet_volume_stats_inodes > 0) < 0.1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has less than 10 % of its inodes left"
          description: No file can be created without a free inode. Delete files, or raise the claim's storage request.

      - alert: KubeQuotaAlmostFull
        expr: |
          kube_resourcequota{type="used"} / ignoring (type) (kube_resourcequota{type="hard"} > 0) > 0.9
        for: 15m
        labels: {severity: info}
        annotations:
          summary: >-
            Namespace {{ $labels.namespace }} has used {{ $value | humanizePercentage }} of its quota of {{ $labels.resource }}
          description: >-
            New objects are rejected at 100 %. Delete unused objects, or raise the ResourceQuota.

      - alert: CPUThrottlingHigh
        expr: |
          sum by (namespace, pod, container) (increase(container_cpu_cfs_throttled_periods_total{container!=""}[5m]))
          / sum by (namespace, pod, container) (increase(container_cpu_cfs_periods_total{container!=""}[5m])) > 0.25
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "Container {{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.pod }} is throttled by its CPU limit"
          description: >-
            The container was throttled in {{ $value | humanizePercentage }} of its CPU periods. Raise resources.limits.cpu if
            its latency matters.

  - name: monitoring
    rules:
      - alert: TargetDown
        expr: up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} of {{ $labels.instance }} cannot be scraped"
          description: >-
            The target's metrics are missing, so alerts that depend on them cannot fire. The /targets page of Prometheus shows
            the error.
