# Alerting rules, the most urgent first in each group. The severities:
#   critical   something is failing, or the next fault causes an outage: act now
#   warning    it will get worse without intervention: act today
#   info       no action is required
#   none       not a problem: only Watchdog
# Names that kubernetes-mixin has too mean the same here. Tests: tests/integration/monitoring.
#
# The home dashboard lists alerts by three more labels:
#   rank       causes come before their symptoms: 1 control plane, 2 nodes, 3 storage, 4 pods, 5 workloads and routes, 6 others
#   object     what the alert is about
#   command    the command that finds the cause
#
# An `unless` leaves out a symptom while its cause has an alert.
# An alert about an object's health requires object:steersman_object_health:alerting (recording.yml), so it agrees with
# `steer why`. The other series only choose the alert's name and labels. Health's reason is only in annotations: as a
# label, each change of it would restart the timer and send a message.
#
# A failed scrape makes its target's series stale at once, which would end an alert or restart its timer. So rules read
# scraped series with last_over_time(…[1m]). Series that are really gone also stay for that minute.
# After a longer silence, the last line of a rule holds the alerts that were firing. unknown.yml decides when. If a text
# shows $value, the condition is recorded as alert:value, so that a held alert keeps its number.
# After a restart, Prometheus shows the series that have ended meanwhile until they are older than --query.lookback-delta,
# which installations that send messages set to 75 seconds. For shorter restarts, an alert reads what its own group has
# just recorded with last_over_time(…[1s]), and a node's health counts only if it is from the last scrape.
# Rules name the job of metrics that applications may export too, such as a second kube-state-metrics.
groups:
  - name: control-plane
    rules:
      # If no member is scraped although the API answers, the fault is in the monitoring: SteersmanMembersNotScraped.
      - alert: SteersmanNoLeader
        expr: |
          absent(steersman_raft_is_leader == 1 or steersman_raft_has_leader == 1)
          and on () (
            steersman_raft_is_leader == 0
            or last_over_time(steersman_raft_has_leader[1m]) == 0
            or up{job="kube-state-metrics"} == 0
            or ALERTS{alertname="SteersmanNoLeader", alertstate="firing"}
          )
        for: 45s
        labels: &cluster
          severity: critical
          rank: "1"
          object: cluster
          command: steer cluster status
        annotations:
          summary: The control plane has no leader
          description: >-
            Writes fail and no pods are rescheduled. Run `steer cluster status` to find the unreachable members, and start them
            until a majority is running. If their disks are lost, restore a snapshot.

      # The leader of the latest term decides. If the host is a node too, KubeNodeNotReady reports it.
      - alert: SteersmanMemberDown
        expr: |
          max by (member) (
            last_over_time(steersman_raft_member_reachable[1m])
            and on (instance)
              topk(1, last_over_time(steersman_raft_term[1m]) and max_over_time(steersman_raft_is_leader[1m]) == 1)
          ) == 0
          unless on () max(steersman_raft_has_leader) == 0
          unless on (member) (
            label_join(
              min_over_time(kube_node_status_condition{job="kube-state-metrics", condition="Ready", status="true"}[1m]) == 0,
              "member", "", "node"
            )
            unless on (member) ALERTS{alertname="SteersmanMemberDown", alertstate="firing"}
          )
          or ignoring (alertname, object) alert:held{alertname="SteersmanMemberDown"}
        for: 45s
        labels:
          severity: critical
          rank: "1"
          host: "{{ $labels.member }}"
          object: "member/{{ $labels.member }}"
          command: steer cluster status
        annotations:
          summary: "Control plane member {{ $labels.member }} is down"
          description: >-
            The cluster works while a majority of members is reachable. With three members, one more failure stops it. Check the
            host and the member's log, and start the member. If the host is permanently lost, remove the member and add a new
            one.

      - alert: SteersmanSecondCluster
        expr: |
          sum by (peer) (increase(steersman_raft_foreign_messages_total[5m])) > 0
          or ignoring (alertname, object) alert:held{alertname="SteersmanSecondCluster"}
        labels:
          severity: critical
          rank: "1"
          object: "member/{{ $labels.peer }}"
          command: steer cluster status
        annotations:
          summary: "Member {{ $labels.peer }} belongs to a second cluster with the same keys"
          description: >-
            It probably has data from before a recovery or a restore. Switch it off, or run
            `steer cluster recover --apply` on its host to join the recovered cluster.

      - alert: SteersmanDiskFailing
        expr: |
          increase(steersman_raft_disk_failures_total[5m]) > 0
          or ignoring (alertname, object) alert:held{alertname="SteersmanDiskFailing"}
        labels: &member
          severity: critical
          rank: "1"
          object: "member/{{ or $labels.member_name $labels.instance }}"
          command: steer cluster status
        annotations:
          summary: "The disk of member {{ or $labels.member_name $labels.instance }} is failing"
          description: >-
            The member cannot write its Raft log and does not take part in the cluster. `steer cluster status` shows the error.
            Free disk space, or move the member to a healthy disk.

      - record: alert:value
        labels: {alertname: SteersmanMemberDiskFillingUp}
        expr: instance:member_disk_used:ratio > 0.85
      - alert: SteersmanMemberDiskFillingUp
        expr: |
          last_over_time(alert:value{alertname="SteersmanMemberDiskFillingUp"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanMemberDiskFillingUp"}
        for: 1m
        labels: {<<: *member, severity: warning}
        annotations:
          summary: "The disk of member {{ or $labels.member_name $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: >-
            A member leaves the cluster when it cannot write its Raft log. Free space on the disk of its data directory.

      - record: alert:value
        labels: {alertname: SteersmanSlowDisk}
        expr: |
          instance:steersman_raft_save_seconds:p99_5m > 0.5
          and on (instance) last_over_time(steersman_raft_save_seconds_bucket{le="+Inf"}[1m])
      - alert: SteersmanSlowDisk
        expr: |
          last_over_time(alert:value{alertname="SteersmanSlowDisk"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanSlowDisk"}
        for: 5m
        labels: {<<: *member, severity: warning}
        annotations:
          summary: >-
            Syncing the Raft log takes {{ $value | humanizeDuration }} on member {{ or $labels.member_name $labels.instance }}
          description: >-
            Every write waits for the disks of a majority of members, and a slow leader can lose its leadership. Look for other
            processes that write to this disk, or move the log to a faster disk.

      # Each restart of a member explains one election.
      - record: alert:value
        labels: {alertname: SteersmanLeaderChanges}
        expr: max(increase(steersman_raft_leader_changes_total[15m])) > 3 + scalar(cluster:members_started:count15m)
      - alert: SteersmanLeaderChanges
        expr: |
          last_over_time(alert:value{alertname="SteersmanLeaderChanges"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanLeaderChanges"}
        labels: {<<: *cluster, severity: warning}
        annotations:
          summary: "The leader changed {{ $value | printf \"%.0f\" }} times within 15 minutes"
          description: >-
            Writes are blocked during each election. Look for slow disks (SteersmanSlowDisk), CPU starvation on the members, or
            packet loss.

      - record: alert:value
        labels: {alertname: SteersmanMemberBehind}
        expr: |
          scalar(max(last_over_time(steersman_raft_commit_index[1m]))) - last_over_time(steersman_raft_applied_index[1m]) > 5000
      - alert: SteersmanMemberBehind
        expr: |
          last_over_time(alert:value{alertname="SteersmanMemberBehind"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanMemberBehind"}
        for: 5m
        labels: {<<: *member, severity: warning}
        annotations:
          summary: "Member {{ or $labels.member_name $labels.instance }} is {{ $value }} entries behind"
          description: >-
            Reads from this member are stale, and it is not ready to become the leader. It catches up automatically unless its
            disk, CPU or network is too slow. Check its log.

      - alert: SteersmanStoreFull
        expr: |
          last_over_time(steersman_store_live_bytes[1m]) > last_over_time(steersman_store_quota_bytes[1m])
          or ignoring (alertname, object) alert:held{alertname="SteersmanStoreFull"}
        labels: *cluster
        annotations:
          summary: "The store is full and rejects new objects"
          description: >-
            Delete unused objects. Common causes are finished Jobs, old ReplicaSets and large ConfigMaps. The "Control plane"
            dashboard shows the size of the store.

      - record: alert:value
        labels: {alertname: SteersmanStoreNearQuota}
        expr: max(last_over_time(steersman_store_live_bytes[1m]) / last_over_time(steersman_store_quota_bytes[1m])) > 0.8
      - alert: SteersmanStoreNearQuota
        expr: |
          last_over_time(alert:value{alertname="SteersmanStoreNearQuota"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanStoreNearQuota"}
        for: 5m
        labels: {<<: *cluster, severity: warning}
        annotations:
          summary: "The store has used {{ $value | humanizePercentage }} of its quota"
          description: >-
            New objects are rejected at 100 %. Find out which objects are accumulating (often a controller creates them in a
            loop), and delete the unused ones.

      # A member saves its first snapshot a minute after its start.
      - alert: SteersmanSnapshotTooOld
        expr: |
          time() - last_over_time(steersman_snapshot_last_success_timestamp_seconds[1m])
          > 2 * last_over_time(steersman_snapshot_interval_seconds[1m])
          unless on (instance) time() - last_over_time(process_start_time_seconds{job="apiserver"}[1m]) < 180
          or ignoring (alertname, object) alert:held{alertname="SteersmanSnapshotTooOld"}
        for: 15m
        labels: {<<: *member, severity: warning}
        annotations:
          summary: "Member {{ or $labels.member_name $labels.instance }} has no recent scheduled snapshot"
          description: >-
            The member has missed a scheduled snapshot. Its log has the reason, which is usually a nearly full disk.

      - record: alert:value
        labels: {alertname: SteersmanBackupTooOld}
        expr: |
          time() - (max(last_over_time(steersman_backup_last_success_timestamp_seconds[1m])) != 0) > 36 * 3600
          unless max(last_over_time(steersman_backup_schedule_deadline_timestamp_seconds[1m])) != 0
      - alert: SteersmanBackupTooOld
        expr: |
          last_over_time(alert:value{alertname="SteersmanBackupTooOld"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanBackupTooOld"}
        labels: &backups
          severity: warning
          rank: "3"
          object: backups
          command: steer backup schedule status
        annotations:
          summary: "The last complete backup is {{ $value | humanizeDuration }} old"
          description: >-
            Everything written since then would be lost with the cluster's disks. Run `steer backup create` and read its
            errors. A partial backup does not count.

      - record: alert:value
        labels: {alertname: SteersmanScheduledBackupOverdue}
        expr: |
          time() - (max(last_over_time(steersman_backup_schedule_deadline_timestamp_seconds[1m])) != 0) > 0
          unless max(last_over_time(steersman_backup_schedule_failing[1m])) == 1
      - alert: SteersmanScheduledBackupOverdue
        expr: |
          last_over_time(alert:value{alertname="SteersmanScheduledBackupOverdue"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanScheduledBackupOverdue"}
        for: 15m
        labels: *backups
        annotations:
          summary: "The scheduled backup is overdue by {{ $value | humanizeDuration }}"
          description: >-
            No backup has been completed and verified since the scheduled time. `steer backup schedule status` says why.

      # The first two retries come within 6 minutes.
      - alert: SteersmanScheduledBackupFailing
        expr: |
          max(last_over_time(steersman_backup_schedule_failing[1m])) == 1
          or ignoring (alertname, object) alert:held{alertname="SteersmanScheduledBackupFailing"}
        for: 10m
        labels: *backups
        annotations:
          summary: Scheduled backups are failing
          description: >-
            A backup was partial or failed, its verification or pruning failed, or the schedule is suspended after a restore.
            `steer backup schedule status` shows the error.

      # A new cluster has a day for its first backup.
      - record: cluster:backup:missing
        expr: |
          max(last_over_time(steersman_backup_last_success_timestamp_seconds[1m])) == 0
          unless on ()
            time() - last_over_time(kube_namespace_created{job="kube-state-metrics", namespace="kube-system"}[1m]) < 86400
          unless on () target:up:silent{job="kube-state-metrics"}

      # Only an application's data is worth a message: not that of a lab, of monitoring, or of a claim that backups leave out.
      - alert: SteersmanClaimsWithoutBackup
        expr: |
          last_over_time(cluster:backup:missing[1s])
          and on () (
            last_over_time(kube_persistentvolumeclaim_info{job="kube-state-metrics", namespace!="steersman-monitoring"}[1m])
            unless on (namespace, persistentvolumeclaim) (
              last_over_time(kube_persistentvolumeclaim_status_phase{job="kube-state-metrics", phase="Pending"}[1m]) == 1
              or last_over_time(steersman_persistentvolumeclaim_backup_disabled[1m])
            )
          )
          unless on () last_over_time(steersman_in_lab[1m]) == 1
          or ignoring (alertname, object) alert:held{alertname="SteersmanClaimsWithoutBackup"}
        for: 15m
        labels: *backups
        annotations:
          summary: The cluster's claims have never been backed up
          description: >-
            A claim's data would be lost with its disk. Run `steer backup schedule set`. Annotate a claim that needs no
            backup with steersman.io/backup=false.

      - alert: SteersmanNoBackup
        expr: |
          last_over_time(cluster:backup:missing[1s])
          unless on () ALERTS{alertname="SteersmanClaimsWithoutBackup"}
          or ignoring (alertname, object) alert:held{alertname="SteersmanNoBackup"}
        for: 15m
        labels: {<<: *backups, severity: info}
        annotations:
          summary: The cluster has never been backed up
          description: >-
            Scheduled snapshots stay on the members' disks and contain no volume data. Run `steer backup schedule set`.

      - record: alert:value
        labels: {alertname: SteersmanCertificateExpiring}
        expr: |
          last_over_time(steersman_certificate_expiration_seconds{certificate="member"}[1m]) - time() < 30 * 86400
          or last_over_time(kubelet_certificate_manager_client_expiration_seconds{job="kubelet"}[1m]) - time() < 2 * 86400
      - alert: SteersmanCertificateExpiring
        expr: |
          last_over_time(alert:value{alertname="SteersmanCertificateExpiring"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanCertificateExpiring"}
        labels:
          severity: warning
          rank: "6"
          object: >-
            {{ if $labels.node }}node/{{ $labels.node }}{{ else }}member/{{ or $labels.member_name $labels.instance }}{{ end }}
          command: steer doctor
        annotations:
          summary: "The certificate of {{ or $labels.member_name $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: >-
            The certificate should have been renewed at half of its lifetime. Check the log on that host for the renewal error.
            When the certificate expires, the host loses its connection to the cluster.

      # Renewal is due when a third of the lifetime is left, so a short-lived certificate alerts only after that.
      - record: alert:value
        labels: {alertname: SteersmanIngressCertificateExpiring}
        expr: |
          max by (namespace, secret) (last_over_time(steersman_ingress_certificate_expiration_seconds[1m])) - time()
          < clamp_max(
            max by (namespace, secret) (last_over_time(steersman_ingress_certificate_lifetime_seconds[1m])) / 4, 21 * 86400
          )
      - alert: SteersmanIngressCertificateExpiring
        expr: |
          last_over_time(alert:value{alertname="SteersmanIngressCertificateExpiring"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanIngressCertificateExpiring"}
        labels:
          severity: warning
          rank: "6"
          object: "secret/{{ $labels.secret }}"
          command: "steer why -n {{ $labels.namespace }} secret/{{ $labels.secret }}"
        annotations:
          summary: "The certificate in Secret {{ $labels.namespace }}/{{ $labels.secret }} expires in {{ $value | humanizeDuration }}"
          description: >-
            An Ingress or Gateway serves this certificate, and clients will reject it when it expires. If it is renewed
            automatically, look for the error with `steer events -n {{ $labels.namespace }}`. Otherwise replace it.

      - record: alert:value
        labels: {alertname: SteersmanAuthorityExpiring}
        expr: min(last_over_time(steersman_certificate_expiration_seconds{certificate="ca"}[1m])) - time() < 180 * 86400
      - alert: SteersmanAuthorityExpiring
        expr: |
          last_over_time(alert:value{alertname="SteersmanAuthorityExpiring"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanAuthorityExpiring"}
        labels:
          severity: warning
          rank: "6"
          object: cluster
          command: steer doctor
        annotations:
          summary: "The cluster's CA expires in {{ $value | humanizeDuration }}"
          description: >-
            All certificates that the CA signed become invalid when it expires. Replace the CA and every certificate before
            then.

      # The histogram leaves out certificates that last a week or less. SteersmanCertificateExpiring covers the nodes'.
      - alert: KubeClientCertificateExpiration
        expr: |
          histogram_quantile(
            0.01, sum by (le) (rate(apiserver_client_certificate_expiration_seconds_bucket{job="apiserver"}[5m]))
          ) < 7 * 86400
          and on () last_over_time(apiserver_client_certificate_expiration_seconds_bucket{job="apiserver", le="+Inf"}[1m])
          or ignoring (alertname, object) alert:held{alertname="KubeClientCertificateExpiration"}
        for: 5m
        labels:
          severity: warning
          rank: "6"
          object: cluster
          command: steer doctor
        annotations:
          summary: "A client certificate expires within a week"
          description: >-
            The API will reject the client when its certificate expires. Certificates of users and of Prometheus are not renewed
            automatically. Find the old certificate and renew it with `steer-control pki renew`.

      - record: alert:value
        labels: {alertname: KubeAPIErrors}
        expr: |
          cluster:apiserver_request_errors:ratio_rate5m > 0.05
          and sum(rate(apiserver_request_total{job="apiserver", code=~"5..", verb!="CONNECT"}[1m])) > 0
          unless on () ALERTS{alertname="SteersmanNoLeader", alertstate="firing"}
      - alert: KubeAPIErrors
        expr: |
          last_over_time(alert:value{alertname="KubeAPIErrors"}[1s])
          or ignoring (alertname, object) alert:held{alertname="KubeAPIErrors"}
        for: 5m
        labels: {<<: *cluster, severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of API requests fail with a server error"
          description: >-
            Check the members' logs for the errors. Writes fail when there is no leader or the store exceeds its quota.

      # Calls fail for some seconds when a pod's node dies. That alone is no alert. The node may have been Prometheus' own.
      - alert: KubeWebhookFailing
        expr: |
          sum by (name) (
            increase(apiserver_admission_webhook_rejection_count{job="apiserver", error_type="calling_webhook_error"}[10m])
          ) > 0
          and on (name) last_over_time(apiserver_admission_webhook_rejection_count{job="apiserver"}[1m])
          unless (
            sum by (name) (
              increase(apiserver_admission_webhook_rejection_count{job="apiserver", error_type="calling_webhook_error"}[1m])
            ) == 0
            and on () (
              changes(kube_node_status_condition{job="kube-state-metrics", condition="Ready", status="true"}[15m]) > 0
              or time() - last_over_time(process_start_time_seconds{job="prometheus"}[1m]) < 900
            )
          )
          or ignoring (alertname, object) alert:held{alertname="KubeWebhookFailing"}
        for: 2m
        labels:
          severity: critical
          rank: "1"
          object: "webhook/{{ $labels.name }}"
          command: steer why
        annotations:
          summary: "Calls to the webhook {{ $labels.name }} fail, so writes are rejected"
          description: >-
            Check that the pods behind the webhook's Service are running. If the webhook is no longer needed, delete its
            ValidatingWebhookConfiguration or MutatingWebhookConfiguration. With `failurePolicy: Ignore`, writes continue
            without it.

      - record: alert:value
        labels: {alertname: SteersmanClockJumped}
        expr: last_over_time(steersman_clock_jump_seconds[1m]) != 0
      - alert: SteersmanClockJumped
        expr: |
          last_over_time(alert:value{alertname="SteersmanClockJumped"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanClockJumped"}
        for: 1m
        labels: {<<: *member, severity: warning}
        annotations:
          summary: "The clock of member {{ or $labels.member_name $labels.instance }} jumped by {{ $value | humanizeDuration }}"
          description: >-
            The member accepts the new time only after it has been stable for 5 minutes. If the time is wrong, correct it before
            then, and check that the host's time daemon is running.

      - alert: SteersmanAuditLost
        expr: |
          increase(steersman_audit_lost_total[10m]) > 0
          or ignoring (alertname, object) alert:held{alertname="SteersmanAuditLost"}
        labels: {<<: *member, severity: warning}
        annotations:
          summary: "Member {{ or $labels.member_name $labels.instance }} lost audit events: {{ $labels.why }}"
          description: >-
            Check that the directory of `--audit-log-path` is writable, has free space, and is on a fast enough disk.

  - name: nodes
    rules:
      # The last value counts only while scrapes fail, so that a deleted node has no alert.
      - record: node_condition:kube_node_status_condition:recent
        expr: |
          kube_node_status_condition{job="kube-state-metrics", status="true"}
          or last_over_time(kube_node_status_condition{job="kube-state-metrics", status="true"}[1m]) and on (job) up == 0

      # The conditions that deserve an alert. A node's health decides. A dead node must always be reported, so the
      # conditions stand in while health is missing: if a scrape fails, if the member cannot judge the node,
      # or if the metric is truncated. The rule is in this group, because another would delay the alerts.
      - record: node_condition:kube_node_status_condition:fault
        expr: |
          group without (kind, name, state, reason, object, origin) (
            label_replace(
              label_replace(
                label_join(
                  steersman_object_health{job="kube-state-metrics", group="", kind="Node", reason="NodeNotReady"}
                  unless timestamp(steersman_object_health{job="kube-state-metrics", group="", kind="Node"})
                    < on (job) group_left () min by (job) (timestamp(up{job="kube-state-metrics"})),
                  "node", "", "name"
                ),
                "condition", "Ready", "", ""
              ),
              "status", "true", "", ""
            )
          )
          or (
            node_condition:kube_node_status_condition:recent{condition="Ready"} == 0
            or node_condition:kube_node_status_condition:recent{condition=~"(Memory|Disk|PID)Pressure|PodNetworkProblem"} == 1
          )
          unless (
            node_condition:kube_node_status_condition:recent
            and on (job) steersman_object_health_dropped_series{job="kube-state-metrics"} == 0
            unless on (node) label_join(
              steersman_object_health{job="kube-state-metrics", group="", kind="Node", state=~"wrong|unknown"}, "node", "", "name"
            )
          )

      # A restart of Prometheus holds every alert, and sends it again. One scrape is enough to show that a node is back.
      - alert: KubeNodeNotReady
        expr: |
          last_over_time(node_condition:kube_node_status_condition:fault{condition="Ready"}[1s])
          or ignoring (alertname, object) alert:held{alertname="KubeNodeNotReady"}
          unless on (node) last_over_time(node_condition:kube_node_status_condition:recent{condition="Ready"}[1s]) == 1
        for: 45s
        labels:
          severity: critical
          rank: "2"
          host: "{{ $labels.node }}"
          object: "node/{{ $labels.node }}"
          command: "steer why node/{{ $labels.node }}"
        annotations:
          summary: "Node {{ $labels.node }} is not Ready"
          description: >-
            {{ $pods := printf "namespace_pod:kube_pod_info:not_ready{node=%q}" $labels.node -}}
            {{ $owners := "last_over_time(namespace_workload_pod:kube_pod_owner:relabel{workload_type!='daemonset'}[1m])" -}}
            {{ $workloads := printf "group by (namespace, workload) (%s and on (namespace, pod) %s)" $owners $pods -}}
            {{ with query $workloads | sortByLabel "workload" }}Affected:{{ range $index, $sample := . }}{{ if lt $index 5 }}{{ if $index }},{{ end }}
            {{ $sample.Labels.namespace }}/{{ $sample.Labels.workload }}{{ else if eq $index 5 }} and others{{ end }}{{ end }}. {{ end -}}
            Its pods are replaced on other nodes if there is capacity. Run `steer describe node {{ $labels.node }}`, and check
            the host and its steer-node log. If the host is permanently lost, run `steer node recover {{ $labels.node }}`.

      - record: alert:value
        labels: {alertname: SteersmanNodeDiskFillingUp}
        expr: node_path:disk_used:ratio > 0.85
      - alert: SteersmanNodeDiskFillingUp
        expr: |
          last_over_time(alert:value{alertname="SteersmanNodeDiskFillingUp"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanNodeDiskFillingUp"}
        for: 1m
        labels: &node
          severity: warning
          rank: "2"
          object: "node/{{ $labels.node }}"
          command: "steer why node/{{ $labels.node }}"
        annotations:
          summary: "The disk of {{ $labels.path }} on node {{ $labels.node }} is {{ $value | humanizePercentage }} full"
          description: >-
            By default, the node evicts pods at 90 %, not counting its trash. Delete data, move claims to another node with
            `steer volume move`, or enlarge the disk.

      # This also covers inodes, and the disks of storage classes and shared volumes.
      - record: alert:value
        labels: {alertname: SteersmanTrashAtRisk}
        expr: max by (node, path) (last_over_time(steersman_trash_disk_used_ratio[1m])) > 0.85
      - alert: SteersmanTrashAtRisk
        expr: |
          last_over_time(alert:value{alertname="SteersmanTrashAtRisk"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanTrashAtRisk"}
        for: 1m
        labels: {<<: *node, command: "steer volume list --node {{ $labels.node }}"}
        annotations:
          summary: "The trash in {{ $labels.path }} on node {{ $labels.node }} is on a disk that is {{ $value | humanizePercentage }} full"
          description: >-
            When the disk is about to run out of space or inodes, the node erases trashed volumes early. Restore the volumes
            that you need, erase the others with `steer volume delete`, or free space on the disk.

      # An agent reports this only when it is back, so the outage may have had its alert already.
      - alert: SteersmanPodsFenced
        expr: |
          increase(steersman_node_fenced_pods_total[10m]) > 0
          unless on (node) label_join(last_over_time(ALERTS{host!="", alertstate="firing"}[15m]), "node", "", "host")
          unless on () last_over_time(ALERTS{alertname="SteersmanNoLeader", alertstate="firing"}[15m])
          or ignoring (alertname, object) alert:held{alertname="SteersmanPodsFenced"}
        labels: *node
        annotations:
          summary: "Node {{ $labels.node }} lost the control plane and stopped its fenced pods"
          description: >-
            The node's lease expired, and the pods are replaced on other nodes. Check the node's network, and whether the
            control plane members were down.

      - alert: SteersmanServicesStale
        expr: |
          increase(steersman_proxy_sync_failures_total[10m]) > 0
          or ignoring (alertname, object) alert:held{alertname="SteersmanServicesStale"}
        labels: {<<: *node, severity: critical}
        annotations:
          summary: "Service rules cannot be updated on {{ $labels.node }}"
          description: >-
            nftables rejected the rules, so connections from this node may be routed to deleted pods. The steer-node log shows
            the failing rule. Look for other programs that modify the table.

      # Requests that reach no proxy cannot be counted, so SteersmanRouteFailing does not see them.
      - alert: SteersmanProxyDown
        expr: |
          last_over_time(steersman_envoy_up[1m]) == 0
          or ignoring (alertname, object) alert:held{alertname="SteersmanProxyDown"}
        for: 2m
        labels: {<<: *node, severity: critical}
        annotations:
          summary: "Envoy does not run on node {{ $labels.node }}"
          description: >-
            Requests for Ingresses and Gateways that arrive at this node fail. The node's event ProxyMissing and the file
            envoy.log in the agent's data directory say why.

      - record: alert:value
        labels: {alertname: NodeMemoryHigh}
        expr: node:memory_utilization:ratio > 0.9
      - alert: NodeMemoryHigh
        expr: |
          last_over_time(alert:value{alertname="NodeMemoryHigh"}[1s])
          or ignoring (alertname, object) alert:held{alertname="NodeMemoryHigh"}
        for: 10m
        labels: *node
        annotations:
          summary: "Node {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory"
          description: >-
            The kernel may soon OOM-kill containers. Move pods to other nodes, set missing memory limits, or add a node.

      - alert: KubeNodePressure
        expr: |
          last_over_time(node_condition:kube_node_status_condition:fault{condition=~".*Pressure"}[1m])
          or ignoring (alertname, object) alert:held{alertname="KubeNodePressure"}
        for: 1m
        labels: *node
        annotations:
          summary: "Node {{ $labels.node }} has {{ $labels.condition }}"
          description: >-
            The node evicts pods and rejects new ones. `steer describe node` shows its events.

      # A node that is not Ready has KubeNodeNotReady, and its other conditions are out of date.
      - alert: SteersmanPodNetworkBroken
        expr: |
          group by (node) (last_over_time(node_condition:kube_node_status_condition:fault{condition="PodNetworkProblem"}[1m]))
          unless on (node) ALERTS{alertname="KubeNodeNotReady"}
          or ignoring (alertname, object) alert:held{alertname="SteersmanPodNetworkBroken"}
        for: 2m
        labels: *node
        annotations:
          summary: "The pod network of node {{ $labels.node }} has a fault"
          description: >-
            Its self-test fails, so some connections between pods may fail or hang. No pod is moved because of it.
            `steer why node/{{ $labels.node }}` names the cause and the fix.

      - alert: SteersmanAgentReconnects
        expr: |
          increase(steersman_node_sessions_total[15m]) > 5 + scalar(cluster:members_started:count15m)
          unless on () ALERTS{alertname=~"SteersmanNoLeader|SteersmanLeaderChanges", alertstate="firing"}
          or ignoring (alertname, object) alert:held{alertname="SteersmanAgentReconnects"}
        labels: *node
        annotations:
          summary: "The agent of {{ $labels.node }} keeps reconnecting to the control plane"
          description: >-
            If a disconnection outlasts the node's lease, the agent stops its fenced pods. Look for packet loss, frequent leader
            changes, or CPU starvation on the host.

  - name: workloads
    rules:
      # The counter sees only kills that the container survives, because its series ends with the container.
      - alert: ContainerOOMKilled
        expr: |
          group by (namespace, pod, container) (
            increase(container_oom_events_total{job="kubelet", container!=""}[10m]) > 0
            and on (namespace, pod) last_over_time(kube_pod_info{job="kube-state-metrics"}[1m])
            or (
              last_over_time(kube_pod_container_status_last_terminated_reason{job="kube-state-metrics", reason="OOMKilled"}[1m])
              and ignoring (reason)
                time() - last_over_time(kube_pod_container_status_last_terminated_timestamp{job="kube-state-metrics"}[1m]) < 600
            )
            or (
              last_over_time(
                kube_pod_init_container_status_last_terminated_reason{job="kube-state-metrics", reason="OOMKilled"}[1m]
              )
              and ignoring (reason)
                time() - last_over_time(
                  kube_pod_init_container_status_last_terminated_timestamp{job="kube-state-metrics"}[1m]
                ) < 600
            )
            or (
              last_over_time(kube_pod_container_status_terminated_reason{job="kube-state-metrics", reason="OOMKilled"}[1m])
              and on (namespace, pod) time() - last_over_time(kube_pod_completion_time{job="kube-state-metrics"}[1m]) < 600
            )
          )
          unless on (namespace, pod) namespace_pod:kube_pod_info:suppressed
          or ignoring (alertname, object) alert:held{alertname="ContainerOOMKilled"}
        for: 30s
        labels: &pod
          severity: warning
          rank: "4"
          object: "pod/{{ $labels.pod }}"
          command: "steer why -n {{ $labels.namespace }} pod/{{ $labels.pod }}"
        annotations:
          summary: "Container {{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.pod }} ran out of memory"
          description: >-
            The container was OOM-killed at its memory limit. Raise resources.limits.memory, or find out why its memory usage
            has grown.

      # A pod that is ready for two minutes has recovered, unless it has restarted often.
      - alert: KubePodCrashLooping
        expr: |
          (
            max_over_time(kube_pod_container_status_waiting_reason{job="kube-state-metrics", reason="CrashLoopBackOff"}[5m])
            or max_over_time(
              kube_pod_init_container_status_waiting_reason{job="kube-state-metrics", reason="CrashLoopBackOff"}[5m]
            )
          )
          and on (namespace, pod)
            last_over_time(kube_pod_status_phase{job="kube-state-metrics", phase=~"Pending|Running"}[1m]) == 1
          unless on (namespace, pod) (
            min_over_time(kube_pod_status_ready{job="kube-state-metrics", condition="true"}[2m]) == 1
            unless on (namespace, pod) increase(kube_pod_container_status_restarts_total{job="kube-state-metrics"}[30m]) > 5
          )
          unless on (namespace, pod, container) ALERTS{alertname="ContainerOOMKilled"}
          and on (namespace, pod) label_join(
            last_over_time(object:steersman_object_health:alerting{group="", kind="Pod", state="wrong"}[5m]), "pod", "", "name"
          )
          unless on (namespace, pod) namespace_pod:kube_pod_info:stranded
          or ignoring (alertname, object) alert:held{alertname="KubePodCrashLooping"}
        for: 5m
        labels: *pod
        annotations:
          summary: "Container {{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.pod }} is crash looping"
          description: >-
            `steer logs -n {{ $labels.namespace }} {{ $labels.pod }} -c {{ $labels.container }} --previous` shows the log of its
            last run. `steer describe pod` shows its exit code.

      - alert: KubeImagePull
        expr: |
          group by (namespace, pod, container) (
            max_over_time(
              kube_pod_container_status_waiting_reason{
                job="kube-state-metrics", reason=~"ImagePullBackOff|ErrImagePull|InvalidImageName"
              }[5m]
            )
            or max_over_time(
              kube_pod_init_container_status_waiting_reason{
                job="kube-state-metrics", reason=~"ImagePullBackOff|ErrImagePull|InvalidImageName"
              }[5m]
            )
          )
          and on (namespace, pod) label_join(object:steersman_object_health:alerting{group="", kind="Pod"}, "pod", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubeImagePull"}
        for: 5m
        labels: *pod
        annotations:
          summary: "An image of {{ $labels.namespace }}/{{ $labels.pod }} cannot be pulled"
          description: >-
            `steer describe pod -n {{ $labels.namespace }} {{ $labels.pod }}` shows the registry's error. Check the image name
            and tag, imagePullSecrets, and that the node can reach the registry.

      - alert: KubePodPending
        expr: |
          max by (namespace, pod) (last_over_time(kube_pod_status_phase{job="kube-state-metrics", phase="Pending"}[1m])) == 1
          unless on (namespace, pod) time() - last_over_time(kube_pod_created{job="kube-state-metrics"}[1m]) < 60
          unless on (namespace, pod) ALERTS{alertname=~"ContainerOOMKilled|KubePodCrashLooping|KubeImagePull"}
          and on (namespace, pod) label_join(object:steersman_object_health:alerting{group="", kind="Pod"}, "pod", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubePodPending"}
        for: 9m
        labels: *pod
        annotations:
          summary: "Pod {{ $labels.namespace }}/{{ $labels.pod }} has been pending for 10 minutes"
          description: >-
            `steer describe pod -n {{ $labels.namespace }} {{ $labels.pod }}` shows whether it is waiting for node capacity, an
            image or a volume.

      - alert: KubePodNotReady
        expr: |
          max by (namespace, pod) (last_over_time(kube_pod_status_phase{job="kube-state-metrics", phase="Running"}[1m])) == 1
          and on (namespace, pod) last_over_time(kube_pod_status_ready{job="kube-state-metrics", condition="true"}[1m]) == 0
          unless on (namespace, pod) time() - last_over_time(kube_pod_created{job="kube-state-metrics"}[1m]) < 60
          unless on (namespace, pod) last_over_time(kube_pod_info{job="kube-state-metrics", created_by_kind="Job"}[1m])
          unless on (namespace, pod) last_over_time(kube_pod_deletion_timestamp{job="kube-state-metrics"}[1m]) > time()
          unless on (namespace, pod) ALERTS{alertname=~"ContainerOOMKilled|KubePodCrashLooping|KubeImagePull"}
          and on (namespace, pod) label_join(object:steersman_object_health:alerting{group="", kind="Pod"}, "pod", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubePodNotReady"}
        for: 15m
        labels: *pod
        annotations:
          summary: "Pod {{ $labels.namespace }}/{{ $labels.pod }} runs, but has not been ready for 15 minutes"
          description: >-
            Services send it no traffic. `steer describe pod -n {{ $labels.namespace }} {{ $labels.pod }}` shows the failing
            readiness probe.

      # The latest requests must have failed too. A route that has none now must have failed for minutes, not in one burst.
      - record: alert:value
        labels: {alertname: SteersmanRouteFailing}
        expr: |
          label_replace(
            sum_over_time(envoy_route:failed_requests:rate1m[5m]) / sum_over_time(envoy_route:requests:rate1m[5m]) > 0.05
            and avg_over_time(envoy_route:failed_requests:rate1m[5m]) * 300 > 3
            and last_over_time(envoy_route:failed_requests:ratio_rate1m[5m]) > 0.05
            and (
              envoy_route:requests:rate1m > 0
              or envoy_route:requests:rate1m and count_over_time((envoy_route:failed_requests:rate1m > 0)[5m:15s]) > 8
            ),
            "namespace", "$1", "envoy_route", "[^/]+/([^/]+)/.*"
          )
      - alert: SteersmanRouteFailing
        expr: |
          last_over_time(alert:value{alertname="SteersmanRouteFailing"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanRouteFailing"}
        for: 2m
        labels:
          severity: critical
          rank: "5"
          object: '{{ $labels.envoy_route | reReplaceAll "/[^/]+/" "/" | reReplaceAll "_" "." }}'
          command: >-
            steer why -n {{ $labels.namespace }} {{ $labels.envoy_route | reReplaceAll "/[^/]+/" "/" | reReplaceAll "_" "." }}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.envoy_route }} fail"
          description: >-
            {{ $object := $labels.envoy_route | reReplaceAll "/[^/]+/" "/" | reReplaceAll "_" "." -}}
            {{ $route := printf "object:steersman_object_health:recent{namespace=%q, object=%q}" $labels.namespace $object -}}
            {{ $reasons := printf "origin:steersman_object_health:reasons and on (namespace, origin) %s" $route -}}
            {{ with query $reasons | sortByLabel "reason" }}Reason:{{ range $index, $sample := . }}{{ if $index }},{{ end }}
            {{ $sample.Labels.reason }}{{ end }}. {{ end -}}
            Requests end with a server error, or their clients give up before the answer. Check that the route's Service has
            ready pods, and read their logs.

      - alert: SteersmanBackendUnreachable
        expr: |
          label_replace(
            envoy_cluster:cancelled_requests:rate1m
            unless envoy_cluster:cancelled_requests:rate1m
              <= 0.05 * sum by (envoy_cluster_name) (rate(envoy_cluster_upstream_rq_total{job="envoy"}[1m])),
            "namespace", "$1", "envoy_cluster_name", "([^/]+)/.*"
          ) > 0
          unless on (envoy_cluster_name) (
            label_replace(
              label_replace(envoy_cluster:cancelled_requests:rate1m, "namespace", "$1", "envoy_cluster_name", "([^/]+)/.*"),
              "name", "$1", "envoy_cluster_name", "[^/]+/([^_]+).*"
            )
            and on (namespace, name) object:steersman_object_health:recent{group="", kind="Service", origin=~"node/.*"}
          )
          or ignoring (alertname, object) alert:held{alertname="SteersmanBackendUnreachable"}
        for: 2m
        labels:
          severity: critical
          rank: "5"
          object: 'service/{{ $labels.envoy_cluster_name | reReplaceAll ".*/|_.*" "" }}'
          command: 'steer why -n {{ $labels.namespace }} service/{{ $labels.envoy_cluster_name | reReplaceAll ".*/|_.*" "" }}'
        annotations:
          summary: "The proxy cannot connect to the pods of {{ $labels.envoy_cluster_name }}"
          description: >-
            Clients give up while the proxy waits for a connection. Look for a NetworkPolicy that drops the traffic, or for a
            network fault between the nodes.

      # An application that sleeps has too few requests for SteersmanRouteFailing, so one is enough here. It does not start
      # if another alert is the message for the same outage.
      - alert: SteersmanNoPodInTime
        expr: |
          envoy_route:timed_out:latest
          unless on (namespace, object) (
            (
              ALERTS{alertname="SteersmanRouteFailing"}
              or last_over_time(ALERTS{alertname="SteersmanRouteFailing", alertstate="firing"}[5m])
              or last_over_time(object:steersman_object_health:recent{origin=~"node/.*"}[5m])
              or last_over_time(object:steersman_object_health:origin[5m])
              and on (namespace, origin) last_over_time(ALERTS{alertname="SteersmanApplicationFailing"}[5m])
            )
            unless on (namespace, object) ALERTS{alertname="SteersmanNoPodInTime", alertstate="firing"}
          )
          or ignoring (alertname, object) alert:held{alertname="SteersmanNoPodInTime"}
        for: 2m
        labels:
          severity: warning
          rank: "5"
          object: "{{ $labels.object }}"
          command: "steer why -n {{ $labels.namespace }} {{ $labels.object }}"
        annotations:
          summary: "Requests to {{ $labels.object }} in {{ $labels.namespace }} waited for a pod, and got none"
          description: >-
            The application did not wake or restart within the limit of steersman.io/hold-requests. Read the logs of its
            pods, with `steer logs --deleted` if it is asleep again. If it is only slow to start, raise the limit.

      - alert: KubeServiceWithoutBackends
        expr: |
          min_over_time(kube_endpoint_address_available{job="kube-state-metrics"}[1m]) == 0
          and on (namespace, endpoint)
            label_join(object:steersman_object_health:alerting{group="", kind="Service"}, "endpoint", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubeServiceWithoutBackends"}
        for: 5m
        labels:
          severity: warning
          rank: "5"
          object: "service/{{ $labels.endpoint }}"
          command: "steer why -n {{ $labels.namespace }} service/{{ $labels.endpoint }}"
        annotations:
          summary: "Service {{ $labels.namespace }}/{{ $labels.endpoint }} has no ready pod"
          description: >-
            Connections to the Service are refused. Check that its selector matches pods (`steer describe service`) and that the
            pods are Ready. Delete the Service if it is unused.

      # The pods of a crash loop can be available between their crashes.
      - alert: KubeDeploymentReplicasMismatch
        expr: |
          last_over_time(kube_deployment_spec_replicas{job="kube-state-metrics"}[1m])
          > min_over_time(kube_deployment_status_replicas_available{job="kube-state-metrics"}[5m])
          and on (namespace, deployment)
            label_join(object:steersman_object_health:alerting{group="", kind="Deployment"}, "deployment", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubeDeploymentReplicasMismatch"}
        for: 10m
        labels: &deployment
          severity: warning
          rank: "5"
          object: "deployment/{{ $labels.deployment }}"
          command: "steer why -n {{ $labels.namespace }} deployment/{{ $labels.deployment }}"
        annotations:
          summary: "Deployment {{ $labels.namespace }}/{{ $labels.deployment }} has fewer available replicas than desired"
          description: >-
            Run `steer describe deployment` and `steer get events` to find failing pods or an exhausted quota.

      # The deadline also passes if the new pods only wait for a failing node.
      - alert: KubeDeploymentRolloutStuck
        expr: |
          last_over_time(
            kube_deployment_status_condition{job="kube-state-metrics", condition="Progressing", status="false"}[1m]
          ) == 1
          and on (namespace, deployment)
            label_join(object:steersman_object_health:alerting{group="", kind="Deployment"}, "deployment", "", "name")
          unless on (namespace, deployment) (
            label_join(namespace_workload:kube_pod_info:stranded{workload_type="deployment"}, "deployment", "", "workload")
            unless on (namespace, deployment) label_replace(
              object:steersman_object_health:alerting{group="", kind="Pod"}, "deployment", "$1", "origin", "deployment/(.*)"
            )
          )
          or ignoring (alertname, object) alert:held{alertname="KubeDeploymentRolloutStuck"}
        for: 5m
        labels: *deployment
        annotations:
          summary: "The rollout of {{ $labels.namespace }}/{{ $labels.deployment }} is not progressing"
          description: >-
            The new pods do not become Ready. To roll back, run `steer rollout undo deployment/{{ $labels.deployment }} -n
            {{ $labels.namespace }}`.

      - alert: KubeStatefulSetReplicasMismatch
        expr: |
          last_over_time(kube_statefulset_replicas{job="kube-state-metrics"}[1m])
          > min_over_time(kube_statefulset_status_replicas_ready{job="kube-state-metrics"}[5m])
          and on (namespace, statefulset)
            label_join(object:steersman_object_health:alerting{group="", kind="StatefulSet"}, "statefulset", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubeStatefulSetReplicasMismatch"}
        for: 15m
        labels:
          severity: warning
          rank: "5"
          object: "statefulset/{{ $labels.statefulset }}"
          command: "steer why -n {{ $labels.namespace }} statefulset/{{ $labels.statefulset }}"
        annotations:
          summary: "StatefulSet {{ $labels.namespace }}/{{ $labels.statefulset }} has fewer ready replicas than desired"
          description: >-
            Its pods fail, or cannot be created. By default, one pod that is not ready holds back all later ones.

      - alert: KubeDaemonSetNotScheduled
        expr: |
          last_over_time(kube_daemonset_status_desired_number_scheduled{job="kube-state-metrics"}[1m])
          > last_over_time(kube_daemonset_status_current_number_scheduled{job="kube-state-metrics"}[1m])
          and on (namespace, daemonset)
            label_join(object:steersman_object_health:alerting{group="", kind="DaemonSet"}, "daemonset", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubeDaemonSetNotScheduled"}
        for: 10m
        labels:
          severity: warning
          rank: "5"
          object: "daemonset/{{ $labels.daemonset }}"
          command: "steer why -n {{ $labels.namespace }} daemonset/{{ $labels.daemonset }}"
        annotations:
          summary: "DaemonSet {{ $labels.namespace }}/{{ $labels.daemonset }} has no pod on some of its nodes"
          description: >-
            Its pods cannot be created. Look for a missing ServiceAccount, an exhausted quota or a policy that rejects them.

      - alert: KubeJobFailed
        expr: |
          last_over_time(kube_job_failed{job="kube-state-metrics", condition="true"}[1m]) > 0
          and on (namespace, job_name)
            label_join(object:steersman_object_health:alerting{group="", kind="Job", state="wrong"}, "job_name", "", "name")
          or ignoring (alertname, object) alert:held{alertname="KubeJobFailed"}
        labels:
          severity: warning
          rank: "5"
          object: "job/{{ $labels.job_name }}"
          command: "steer why -n {{ $labels.namespace }} job/{{ $labels.job_name }}"
        annotations:
          summary: "Job {{ $labels.namespace }}/{{ $labels.job_name }} failed"
          description: >-
            Check the logs of the Job's pods. Then delete the Job to clear this alert.

      - alert: KubeHpaNotScaling
        expr: |
          last_over_time(
            kube_horizontalpodautoscaler_status_condition{job="kube-state-metrics", condition="ScalingActive", status="false"}[1m]
          ) == 1
          and on (namespace, horizontalpodautoscaler) label_join(
            object:steersman_object_health:alerting{group="", kind="HorizontalPodAutoscaler"}, "horizontalpodautoscaler", "", "name"
          )
          or ignoring (alertname, object) alert:held{alertname="KubeHpaNotScaling"}
        for: 5m
        labels: &autoscaler
          severity: warning
          rank: "5"
          object: "hpa/{{ $labels.horizontalpodautoscaler }}"
          command: "steer why -n {{ $labels.namespace }} hpa/{{ $labels.horizontalpodautoscaler }}"
        annotations:
          summary: "The autoscaler {{ $labels.namespace }}/{{ $labels.horizontalpodautoscaler }} cannot get its metrics"
          description: >-
            The replica count stays unchanged. `steer why` says which metric is missing, and why. Resource metrics need
            requests on the pods.

      - alert: SteersmanUsageUnknown
        expr: |
          max by (node) (
            last_over_time(kube_node_status_condition{job="kube-state-metrics", condition="Ready", status="true"}[1m])
          ) == 1
          unless on (node) last_over_time(steersman_usage_age_seconds[1m])
          and on () max_over_time(steersman_raft_is_leader[1m]) == 1
          or ignoring (alertname, object) alert:held{alertname="SteersmanUsageUnknown"}
        for: 2m
        labels: *node
        annotations:
          summary: "Node {{ $labels.node }} is Ready but reports no usage metrics"
          description: >-
            `steer top` and autoscalers omit the node and its pods. Check its steer-node log. Either the agent cannot read
            cgroups, or its metrics interval is too long.

      # An application that only sleeps and wakes is meant to run its one replica.
      - alert: KubeHpaMaxedOut
        expr: |
          last_over_time(kube_horizontalpodautoscaler_status_current_replicas{job="kube-state-metrics"}[1m])
          == last_over_time(kube_horizontalpodautoscaler_spec_max_replicas{job="kube-state-metrics"}[1m])
          and last_over_time(kube_horizontalpodautoscaler_spec_max_replicas{job="kube-state-metrics"}[1m])
          > clamp_min(last_over_time(kube_horizontalpodautoscaler_spec_min_replicas{job="kube-state-metrics"}[1m]), 1)
          or ignoring (alertname, object) alert:held{alertname="KubeHpaMaxedOut"}
        for: 15m
        labels: {<<: *autoscaler, severity: info}
        annotations:
          summary: "The autoscaler {{ $labels.namespace }}/{{ $labels.horizontalpodautoscaler }} is at its maximum"
          description: >-
            The autoscaler cannot add pods if the load increases. Raise maxReplicas if the nodes have capacity.

      - alert: KubePersistentVolumeClaimPending
        expr: |
          last_over_time(kube_persistentvolumeclaim_status_phase{job="kube-state-metrics", phase="Pending"}[1m]) == 1
          and on (namespace, persistentvolumeclaim) label_join(
            object:steersman_object_health:alerting{group="", kind="PersistentVolumeClaim"}, "persistentvolumeclaim", "", "name"
          )
          or ignoring (alertname, object) alert:held{alertname="KubePersistentVolumeClaimPending"}
        for: 15m
        labels: &claim
          severity: warning
          rank: "3"
          object: "pvc/{{ $labels.persistentvolumeclaim }}"
          command: "steer why -n {{ $labels.namespace }} pvc/{{ $labels.persistentvolumeclaim }}"
        annotations:
          summary: "Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} is not bound"
          description: >-
            `steer describe pvc` shows the reason. Either no volume matches, or the claim's pod cannot be scheduled.

      # A claim can also run out of space because its node's disk is full.
      - alert: KubePersistentVolumeFillingUp
        expr: |
          min by (namespace, persistentvolumeclaim) (
            last_over_time(kubelet_volume_stats_available_bytes{job="kubelet"}[1m])
            / (last_over_time(kubelet_volume_stats_capacity_bytes{job="kubelet"}[1m]) > 0) < 0.1
            unless (
              last_over_time(kubelet_volume_stats_used_bytes{job="kubelet"}[1m])
              / last_over_time(kubelet_volume_stats_capacity_bytes{job="kubelet"}[1m]) < 0.9
              and on (node) node_path:disk_used:ratio > 0.85
            )
          )
          unless on (namespace, persistentvolumeclaim) namespace_persistentvolumeclaim:access_mode:read_only
          unless on () target:up:silent{job="kube-state-metrics"}
          or ignoring (alertname, object) alert:held{alertname="KubePersistentVolumeFillingUp"}
        for: 1m
        labels: *claim
        annotations:
          summary: "Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has less than 10 % of its space left"
          description: >-
            A full claim's writes fail, or its containers are paused once its disk is nearly full.
            Delete data, or raise the claim's storage request. A claim without a limit needs space on its disk.

      - alert: KubePersistentVolumeInodesFillingUp
        expr: |
          min by (namespace, persistentvolumeclaim) (
            last_over_time(kubelet_volume_stats_inodes_free{job="kubelet"}[1m])
            / (last_over_time(kubelet_volume_stats_inodes{job="kubelet"}[1m]) > 0)
          ) < 0.1
          unless on (namespace, persistentvolumeclaim) namespace_persistentvolumeclaim:access_mode:read_only
          unless on () target:up:silent{job="kube-state-metrics"}
          or ignoring (alertname, object) alert:held{alertname="KubePersistentVolumeInodesFillingUp"}
        for: 1m
        labels: *claim
        annotations:
          summary: "Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has less than 10 % of its inodes left"
          description: No file can be created without a free inode. Delete files on the claim's disk, or expand a reserved claim.

      # The series starts when the copy is missing or a minute old. A burst of writes may take two minutes to send,
      # and the series counts for another minute after its end.
      - alert: SteersmanFailoverCopyBehind
        expr: |
          max by (namespace, persistentvolumeclaim) (
            last_over_time(kube_persistentvolumeclaim_status_condition{condition="FailoverCopyBehind", status="true"}[1m])
          ) == 1
          or ignoring (alertname, object) alert:held{alertname="SteersmanFailoverCopyBehind"}
        for: 3m
        labels: *claim
        annotations:
          summary: "Claim {{ $labels.namespace }}/{{ $labels.persistentvolumeclaim }} has no current failover copy"
          description: >-
            The loss of the volume's node would cost more than a minute of writes. `steer why` names
            the cause, and `steer volume list` shows the copy's age.

      - record: alert:value
        labels: {alertname: KubeQuotaAlmostFull}
        expr: |
          last_over_time(kube_resourcequota{job="kube-state-metrics", type="used"}[1m])
          / ignoring (type) (last_over_time(kube_resourcequota{job="kube-state-metrics", type="hard"}[1m]) > 0) > 0.9
      - alert: KubeQuotaAlmostFull
        expr: |
          last_over_time(alert:value{alertname="KubeQuotaAlmostFull"}[1s])
          or ignoring (alertname, object) alert:held{alertname="KubeQuotaAlmostFull"}
        for: 15m
        labels:
          severity: info
          rank: "6"
          object: "resourcequota/{{ $labels.resourcequota }}"
          command: "steer why -n {{ $labels.namespace }} resourcequota/{{ $labels.resourcequota }}"
        annotations:
          summary: >-
            Namespace {{ $labels.namespace }} has used {{ $value | humanizePercentage }} of its quota of {{ $labels.resource }}
          description: >-
            New objects are rejected at 100 %. Delete unused objects, or raise the ResourceQuota.

      - record: alert:value
        labels: {alertname: CPUThrottlingHigh}
        expr: |
          sum by (namespace, pod, container) (
            increase(container_cpu_cfs_throttled_periods_total{job="kubelet", container!=""}[5m])
          )
          / sum by (namespace, pod, container) (
            increase(container_cpu_cfs_periods_total{job="kubelet", container!=""}[5m])
          ) > 0.25
          and on (namespace, pod, container) last_over_time(container_cpu_cfs_periods_total{job="kubelet"}[1m])
      - alert: CPUThrottlingHigh
        expr: |
          last_over_time(alert:value{alertname="CPUThrottlingHigh"}[1s])
          or ignoring (alertname, object) alert:held{alertname="CPUThrottlingHigh"}
        for: 15m
        labels: {<<: *pod, severity: info}
        annotations:
          summary: "Container {{ $labels.container }} of {{ $labels.namespace }}/{{ $labels.pod }} is throttled by its CPU limit"
          description: >-
            The container was throttled in {{ $value | humanizePercentage }} of its CPU periods. Raise resources.limits.cpu if
            its latency matters.

      # A workload stands for its pods and ReplicaSets. An alert about a claim's space says nothing about its health.
      - alert: SteersmanObjectUnhealthy
        expr: |
          group by (group, kind, namespace, name, object) (
            object:steersman_object_health:alerting{state="wrong"}
            unless object:steersman_object_health:alerting{group="", kind="Pod", origin!~"(pod|node)/.*"}
            unless object:steersman_object_health:alerting{group="", kind="ReplicaSet", origin=~"deployment/.*"}
          )
          unless on (group, namespace, object)
            ALERTS{alertname=~"Kube.*|ContainerOOMKilled|SteersmanPodNetworkBroken", alertname!~".*FillingUp", severity!="info"}
          or ignoring (alertname, object) alert:held{alertname="SteersmanObjectUnhealthy"}
        for: 15m
        labels:
          severity: warning
          rank: "5"
          object: "{{ $labels.object }}"
          command: >-
            steer why {{ with $labels.namespace }}-n {{ . }} {{ end }}
            {{- $labels.kind | toLower }}{{ with $labels.group }}.{{ . }}{{ end }}/{{ $labels.name }}
        annotations:
          summary: "{{ $labels.kind }} {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.name }} is not healthy"
          description: >-
            {{ $object := printf "object:steersman_object_health:alerting{namespace=%q, object=%q}" $labels.namespace $labels.object -}}
            {{ $reasons := printf "origin:steersman_object_health:reasons and on (namespace, origin) %s" $object -}}
            {{ with query $reasons | sortByLabel "reason" }}Reason:{{ range $index, $sample := . }}{{ if $index }},{{ end }}
            {{ $sample.Labels.reason }}{{ end }}. {{ end -}}
            It has had a problem for 15 minutes that will not fix itself. `steer why` names the cause.

      # The alerts of one problem fire minutes apart, and Alertmanager would send a message for each. It drops these
      # (SUMMARIZED in alertmanager/configuration.py). The standby Prometheus waits while the only other node is drained.
      - record: object:ALERTS:summarized
        expr: |
          group by (group, namespace, object) (
            (
              ALERTS{alertstate="firing", alertname=~"ContainerOOMKilled|KubeImagePull|KubePod(CrashLooping|Pending|NotReady)"}
              or ALERTS{alertstate="firing", alertname=~"KubeDeployment(ReplicasMismatch|RolloutStuck)|KubeJobFailed"}
              or ALERTS{alertstate="firing", alertname=~"KubeStatefulSetReplicasMismatch|KubeDaemonSetNotScheduled"}
              or ALERTS{alertstate="firing", alertname=~"KubeServiceWithoutBackends|KubeHpaNotScaling"}
              or ALERTS{alertstate="firing", alertname=~"KubePersistentVolumeClaimPending|SteersmanObjectUnhealthy"}
            )
            unless ALERTS{object=""}
            unless ALERTS{
              namespace="steersman-monitoring", object=~"(pod|deployment)/standby(-.*)?",
              alertname=~"KubePodPending|KubeDeployment.*"
            }
          )

      # The routes and the webhooks' Services that have their own message, or will have one within two minutes.
      - record: object:ALERTS:critical
        expr: |
          group by (namespace, object) (
            ALERTS{alertname=~"SteersmanRouteFailing|SteersmanNoPodInTime"}
            or last_over_time(ALERTS{alertname=~"SteersmanRouteFailing|SteersmanNoPodInTime", alertstate="firing"}[3m])
          )
          or group by (namespace, object) (
            label_replace(
              label_join(
                (
                  last_over_time(kube_mutatingwebhookconfiguration_webhook_clientconfig_service{job="kube-state-metrics"}[1m])
                  or last_over_time(kube_validatingwebhookconfiguration_webhook_clientconfig_service{job="kube-state-metrics"}[1m])
                )
                and on (webhook_name) label_join(ALERTS{alertname="KubeWebhookFailing"}, "webhook_name", "", "name"),
                "namespace", "", "service_namespace"
              ),
              "object", "service/$1", "service_name", "(.*)"
            )
          )

      # The message for the summarized alerts, unless such an alert is the message. A webhook configuration has
      # no namespace, but its origin has. The problem lasts while an object is wrong, except a pod: failed ones are kept.
      - alert: SteersmanApplicationFailing
        expr: |
          group by (namespace, origin) (
            object:steersman_object_health:origin and on (group, namespace, object) object:ALERTS:summarized
            or on (group, namespace, object)
              label_join(object:ALERTS:summarized unless on (namespace, object) alert:held, "origin", "", "object")
          )
          unless on () target:up:silent{job="kube-state-metrics"}
          unless on (namespace, origin) (
            object:steersman_object_health:origin and on (namespace, object) object:ALERTS:critical
            or object:steersman_object_health:origin{namespace=""}
            and on (origin) object:steersman_object_health:alerting{namespace!="", kind!="Pod", state="wrong"}
          )
          or group by (namespace, origin) (ALERTS{alertname="SteersmanApplicationFailing", alertstate="firing"})
          and on (namespace, origin) object:steersman_object_health:alerting{kind!="Pod", state="wrong"}
          or ignoring (alertname, object) alert:held{alertname="SteersmanApplicationFailing"}
        labels:
          severity: warning
          rank: "5"
          object: "{{ $labels.origin }}"
          command: "steer why{{ with $labels.namespace }} -n {{ . }} {{ $labels.origin }}{{ end }}"
        annotations:
          summary: "{{ $labels.origin }}{{ with $labels.namespace }} in namespace {{ . }}{{ end }} is failing"
          description: >-
            {{ $objects := printf "object:steersman_object_health:origin{namespace=%q, origin=%q}" $labels.namespace $labels.origin -}}
            {{ $own := printf "ALERTS{alertstate='firing', namespace=%q, object=%q}" $labels.namespace $labels.origin -}}
            {{ $all := printf "ALERTS{alertstate='firing'} and on (group, namespace, object) %s or %s" $objects $own -}}
            {{ $reasons := printf "origin:steersman_object_health:reasons{namespace=%q, origin=%q}" $labels.namespace $labels.origin -}}
            {{ with query $reasons | sortByLabel "reason" }}Reason:{{ range $index, $sample := . }}{{ if $index }},{{ end }}
            {{ $sample.Labels.reason }}{{ end }}. {{ end -}}
            Its alerts:{{ range query $all | sortByLabel "rank" }}{{ if ne .Labels.alertname "SteersmanApplicationFailing" }}
            {{ .Labels.alertname }} ({{ .Labels.object }}).{{ end }}{{ end }}
            Further effects of this problem send no message.

  - name: monitoring
    rules:
      - alert: SteersmanHealthNotExported
        expr: |
          group(max_over_time(up{job="kube-state-metrics"}[1m]) == 1)
          unless on () last_over_time(steersman_objects_by_health{job="kube-state-metrics"}[1m])
          or ignoring (alertname, object) alert:held{alertname="SteersmanHealthNotExported"}
        for: 3m
        labels:
          severity: warning
          rank: "1"
          object: prometheus
          command: steer cluster status
        annotations:
          summary: The members do not export the health of objects
          description: >-
            No alert about pods, workloads or Services can fire. The members are older than these rules: finish their upgrade.

      - record: alert:value
        labels: {alertname: SteersmanHealthTruncated}
        expr: max(last_over_time(steersman_object_health_dropped_series{job="kube-state-metrics"}[1m])) > 0
      - alert: SteersmanHealthTruncated
        expr: |
          last_over_time(alert:value{alertname="SteersmanHealthTruncated"}[1s])
          or ignoring (alertname, object) alert:held{alertname="SteersmanHealthTruncated"}
        for: 5m
        labels:
          severity: warning
          rank: "5"
          object: cluster
          command: steer why
        annotations:
          summary: "Too many objects are not fine, so {{ $value }} of them can have no alert"
          description: >-
            The metric steersman_object_health has reached its limit of series. Repair or delete objects, such as failed Jobs.

      - alert: SteersmanMembersNotScraped
        expr: |
          absent_over_time(steersman_raft_is_leader[1m]) and on () max_over_time(up{job="kube-state-metrics"}[1m]) == 1
          or ignoring (alertname, object) alert:held{alertname="SteersmanMembersNotScraped"}
        for: 2m
        labels:
          severity: warning
          rank: "1"
          object: prometheus
          command: steer monitoring status
        annotations:
          summary: The API answers, but Prometheus scrapes no member
          description: >-
            No alert about the control plane can fire. Prometheus' page /targets shows why the job apiserver fails. If the job
            has no targets, Prometheus' log shows why their discovery fails.

      # An agent's first page stands for its other pages and for its pods.
      # An alert for the cause prevents this one, but does not end it.
      # A target that went away while Prometheus was down keeps its last value for up to 5 minutes.
      - alert: TargetDown
        expr: |
          up == 0 and last_over_time(up[1m])
          unless on (node)
            last_over_time(kube_node_status_condition{job="kube-state-metrics", condition="Ready", status="true"}[1m]) == 0
          unless on (member_name) label_join(ALERTS{host!=""}, "member_name", "", "host")
          unless (up{metrics_path!="/metrics"} and on (node) max_over_time(up{job="kubelet", metrics_path="/metrics"}[1m]) == 0)
          unless on (namespace, pod) namespace_pod:kube_pod_info:not_ready
          unless (up{job="apiserver"} and on () ALERTS{alertname="SteersmanMembersNotScraped"})
          unless on () ALERTS{alertname="SteersmanNoLeader", alertstate="firing"}
          or up == 0 and ignoring (alertname, object) alert:firing{alertname="TargetDown"}
        for: 2m
        labels:
          severity: warning
          rank: "6"
          object: >-
            {{ if $labels.pod }}pod/{{ $labels.pod }}
            {{- else if $labels.node }}node/{{ $labels.node }}{{ else }}{{ or $labels.member_name $labels.instance }}{{ end }}
          command: >-
            steer why{{ if $labels.pod }} -n {{ $labels.namespace }} pod/{{ $labels.pod }}
            {{- else if $labels.node }} node/{{ $labels.node }}{{ end }}
        annotations:
          summary: "{{ $labels.job }} of {{ $labels.instance }} cannot be scraped"
          description: >-
            The target's metrics are missing, so alerts that depend on them cannot fire. The /targets page of Prometheus shows
            the error.

      # monitoring/steersman_monitoring/alertmanager/failures.py has the job. Alertmanager tries a failed message again each minute.
      # A new series counts whole, because an old Alertmanager creates some with their first failure.
      - record: receiver:alertmanager_notifications_failed:attempts2m
        expr: |
          sum by (receiver) (
            alertmanager_notifications_failed_total{job="steersman-alertmanager"}
            unless last_over_time(alertmanager_notifications_failed_total[1h] offset 2m)
            or increase(alertmanager_notifications_failed_total{job="steersman-alertmanager"}[2m])
          )

      # Failures count only if they repeat, because a receiver that throttles a burst of messages accepts the next attempt.
      # The offset is longer than one failure stays in the series above. The range allows for a group_interval of 5 minutes.
      - record: receiver:alertmanager_notifications_failed:increase2m
        expr: |
          receiver:alertmanager_notifications_failed:attempts2m
          and max_over_time(receiver:alertmanager_notifications_failed:attempts2m[3m] offset 150s) > 0
          or 0 * receiver:alertmanager_notifications_failed:attempts2m

      # It outlasts the pause of a heartbeat that fails itself, and that an old Alertmanager counts among the webhooks.
      - alert: SteersmanReceiverFailing
        expr: max_over_time(receiver:alertmanager_notifications_failed:increase2m[2m]) > 0
        labels:
          severity: critical
          rank: "1"
          object: prometheus
          command: steer monitoring test
        annotations:
          summary: "Messages are not delivered to {{ $labels.receiver }}"
          description: >-
            The receiver refuses them or does not answer, so whoever reads it does not learn of outages. Repair it, or give a
            working URL to `steer monitoring install --notify URL`.

      # The standby has two jobs with failures: its own, and a copy of those of a monitoring host.
      - alert: Watchdog
        expr: vector(1) unless on () min by (job) (receiver:alertmanager_notifications_failed:increase2m) > 0
        labels:
          severity: none
          rank: "6"
          object: prometheus
          command: steer monitoring status
        annotations:
          summary: Prometheus is running and evaluates its rules
          description: >-
            This alert fires unless all receivers fail. Send it to a service outside the cluster, which can then report that it
            has stopped arriving because the cluster or its monitoring is down.
