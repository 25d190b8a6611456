"""For each alert, series that make it fire and series that do not."""

from __future__ import annotations

from functools import cache
from typing import Any, NamedTuple

import yaml

from tests.integration.monitoring.promtool import ALERTING_FILES, DAY, RULES, Series, health


class Case(NamedTuple):
    """`firing` must raise the alert `after` so many minutes, and not before its `for` is over; `quiet` must not."""

    firing: Series
    quiet: Series
    after: float
    labels: str = ""


POD = 'namespace="shop",pod="web"'
MAIN = f'{POD},container="main"'
HPA = 'namespace="shop",horizontalpodautoscaler="web"'
LEADER = {'steersman_raft_is_leader{instance="a"}': "1x99"}
RUNNING = {f"kube_pod_info{{{POD}}}": "1x99", f'kube_pod_status_phase{{{POD},phase="Running"}}': "1x99"}
FAILING = RUNNING | health("Pod/web")
DEPLOYMENT = 'namespace="shop",deployment="web"'
STATEFUL_SET = {
    'kube_statefulset_replicas{namespace="shop",statefulset="db"}': "3x99",
    'kube_statefulset_status_replicas_ready{namespace="shop",statefulset="db"}': "0x99",
}
DAEMON_SET = {
    'kube_daemonset_status_desired_number_scheduled{namespace="shop",daemonset="logs"}': "3x99",
    'kube_daemonset_status_current_number_scheduled{namespace="shop",daemonset="logs"}': "0x99",
}
FAILED_JOB = {'kube_job_failed{namespace="shop",job_name="a",condition="true"}': "1x99"}
CLAIM = 'namespace="shop",persistentvolumeclaim="data"'
EXPORTED = {'steersman_objects_by_health{state="fine"}': "1x200", "steersman_object_health_dropped_series": "0x200"}
BOUND_CLAIM = 'kube_persistentvolumeclaim_info{namespace="shop",persistentvolumeclaim="data"}'
ROUTE = 'envoy_route="ingress/shop/web"'
BACKEND = 'envoy_cluster_name="shop/web_80"'
CASES: dict[str, Case] = {
    "SteersmanNoLeader": Case(
        {'steersman_raft_is_leader{instance="a"}': "0x99", 'steersman_raft_has_leader{instance="a"}': "0x99"},
        {'steersman_raft_is_leader{instance="a"}': "0x99", 'steersman_raft_is_leader{instance="b"}': "1x99"},
        1,
    ),
    "SteersmanMemberDown": Case(
        {
            'steersman_raft_is_leader{instance="a"}': "1x99",
            'steersman_raft_term{instance="a"}': "1x99",
            'steersman_raft_member_reachable{instance="a",member="a"}': "1x99",
            'steersman_raft_member_reachable{instance="a",member="b"}': "0x99",
        },
        {  # one that was cut off sees nobody, and is not asked
            'steersman_raft_is_leader{instance="a"}': "1x99",
            'steersman_raft_is_leader{instance="b"}': "0x99",
            'steersman_raft_term{instance="a"}': "1x99",
            'steersman_raft_term{instance="b"}': "1x99",
            'steersman_raft_member_reachable{instance="a",member="b"}': "1x99",
            'steersman_raft_member_reachable{instance="b",member="a"}': "0x99",
        },
        1,
        'member="b"',
    ),
    "SteersmanSecondCluster": Case(
        {'steersman_raft_foreign_messages_total{instance="a",peer="b"}': "1+1x99"},
        {'steersman_raft_foreign_messages_total{instance="a",peer="b"}': "3x99"},
        1,
        'peer="b"',
    ),
    "SteersmanDiskFailing": Case(
        {'steersman_raft_disk_failures_total{instance="a"}': "0 0 1x99"},
        {'steersman_raft_disk_failures_total{instance="a"}': "3x99"},
        1,
        'instance="a"',
    ),
    "SteersmanMemberDiskFillingUp": Case(
        {"steersman_member_disk_available_bytes": "14x99", "steersman_member_disk_capacity_bytes": "100x99"},
        {"steersman_member_disk_available_bytes": "16x99", "steersman_member_disk_capacity_bytes": "100x99"},
        1,
    ),
    "SteersmanSlowDisk": Case(
        {
            'steersman_raft_save_seconds_bucket{instance="a",le="0.5"}': "0+1x99",
            'steersman_raft_save_seconds_bucket{instance="a",le="1.0"}': "0+9x99",
            'steersman_raft_save_seconds_bucket{instance="a",le="+Inf"}': "0+9x99",
        },
        {
            'steersman_raft_save_seconds_bucket{instance="a",le="0.01"}': "0+9x99",
            'steersman_raft_save_seconds_bucket{instance="a",le="+Inf"}': "0+9x99",
        },
        6,
        'instance="a"',
    ),
    "SteersmanLeaderChanges": Case(
        {'steersman_raft_leader_changes_total{instance="a"}': "0+1x99"},
        {'steersman_raft_leader_changes_total{instance="a"}': "0 1x99"},
        5,
    ),
    "SteersmanMemberBehind": Case(
        {
            'steersman_raft_commit_index{instance="a"}': "9000x99",
            'steersman_raft_applied_index{instance="a"}': "9000x99",
            'steersman_raft_applied_index{instance="b"}': "10x99",
        },
        {
            'steersman_raft_commit_index{instance="a"}': "0+100x99",
            'steersman_raft_applied_index{instance="b"}': "0+99x99",
        },
        5,
        'instance="b"',
    ),
    "SteersmanStoreFull": Case(
        {"steersman_store_live_bytes": "101x99", "steersman_store_quota_bytes": "100x99"},
        {"steersman_store_live_bytes": "99x99", "steersman_store_quota_bytes": "100x99"},
        0,
    ),
    "SteersmanStoreNearQuota": Case(
        {"steersman_store_live_bytes": "85x99", "steersman_store_quota_bytes": "100x99"},
        {"steersman_store_live_bytes": "75x99", "steersman_store_quota_bytes": "100x99"},
        5,
    ),
    "SteersmanSnapshotTooOld": Case(
        {
            'steersman_snapshot_last_success_timestamp_seconds{instance="a"}': "0x99",
            'steersman_snapshot_interval_seconds{instance="a"}': "60x99",
        },
        {
            'steersman_snapshot_last_success_timestamp_seconds{instance="a"}': "0+15x99",
            'steersman_snapshot_interval_seconds{instance="a"}': "60x99",
        },
        18,
        'instance="a"',
    ),
    "SteersmanBackupTooOld": Case(
        {"steersman_backup_last_success_timestamp_seconds": f"{-2 * DAY}x99"},
        {"steersman_backup_last_success_timestamp_seconds": f"{-DAY}x99"},
        0,
    ),
    "SteersmanScheduledBackupOverdue": Case(
        {"steersman_backup_schedule_deadline_timestamp_seconds": f"{-DAY}x99"},
        {  # a weekly schedule
            "steersman_backup_schedule_deadline_timestamp_seconds": f"{DAY}x99",
            "steersman_backup_last_success_timestamp_seconds": f"{-6 * DAY}x99",
        },
        15,
    ),
    "SteersmanScheduledBackupFailing": Case(
        {"steersman_backup_schedule_failing": "1x99"}, {"steersman_backup_schedule_failing": "1x23 0x94"}, 10
    ),
    "SteersmanClaimsWithoutBackup": Case(
        {"steersman_backup_last_success_timestamp_seconds": "0x99", BOUND_CLAIM: "1x99"},
        {"steersman_backup_last_success_timestamp_seconds": "1x99", BOUND_CLAIM: "1x99"},
        15,
    ),
    "SteersmanNoBackup": Case(
        {"steersman_backup_last_success_timestamp_seconds": "0x99", "steersman_in_lab": "1x99"},
        {"steersman_backup_last_success_timestamp_seconds": "1x99"},
        15,
    ),
    "SteersmanCertificateExpiring": Case(  # promtool's clock begins at 1970
        {'kubelet_certificate_manager_client_expiration_seconds{instance="n"}': f"{1 * DAY}x99"},
        {
            'steersman_certificate_expiration_seconds{certificate="member",instance="a"}': f"{40 * DAY}x99",
            'kubelet_certificate_manager_client_expiration_seconds{instance="n"}': f"{4 * DAY}x99",
        },
        0,
        'instance="n"',
    ),
    "SteersmanIngressCertificateExpiring": Case(
        {
            'steersman_ingress_certificate_expiration_seconds{namespace="a",secret="tls"}': f"{20 * DAY}x99",
            'steersman_ingress_certificate_lifetime_seconds{namespace="a",secret="tls"}': f"{90 * DAY}x99",
        },
        {
            'steersman_ingress_certificate_expiration_seconds{secret="short"}': f"{2 * DAY}x99",
            'steersman_ingress_certificate_lifetime_seconds{secret="short"}': f"{6 * DAY}x99",
            'steersman_ingress_certificate_expiration_seconds{secret="long"}': f"{22 * DAY}x99",
            'steersman_ingress_certificate_lifetime_seconds{secret="long"}': f"{365 * DAY}x99",
        },
        0,
        'namespace="a",secret="tls"',
    ),
    "SteersmanAuthorityExpiring": Case(
        {'steersman_certificate_expiration_seconds{certificate="ca"}': f"{100 * DAY}x99"},
        {'steersman_certificate_expiration_seconds{certificate="ca"}': f"{1000 * DAY}x99"},
        0,
    ),
    "KubeClientCertificateExpiration": Case(
        {
            f'apiserver_client_certificate_expiration_seconds_bucket{{le="{4 * DAY}.0"}}': "0+1x99",
            f'apiserver_client_certificate_expiration_seconds_bucket{{le="{30 * DAY}.0"}}': "0+1x99",
            'apiserver_client_certificate_expiration_seconds_bucket{le="+Inf"}': "0+9x99",
        },
        {
            f'apiserver_client_certificate_expiration_seconds_bucket{{le="{7 * DAY}.0"}}': "0x99",
            f'apiserver_client_certificate_expiration_seconds_bucket{{le="{30 * DAY}.0"}}': "0+1x99",
            'apiserver_client_certificate_expiration_seconds_bucket{le="+Inf"}': "0+9x99",
        },
        6,
    ),
    "KubeAPIErrors": Case(
        {'apiserver_request_total{code="500"}': "0+1x99", 'apiserver_request_total{code="200"}': "0+9x99"},
        {'apiserver_request_total{code="404"}': "0+9x99", 'apiserver_request_total{code="500"}': "0x99"},
        6,
    ),
    "KubeWebhookFailing": Case(
        {'apiserver_admission_webhook_rejection_count{name="w",error_type="calling_webhook_error"}': "1+1x99"},
        {'apiserver_admission_webhook_rejection_count{name="w",error_type="no_error"}': "1+1x99"},
        3,
        'name="w"',
    ),
    "SteersmanClockJumped": Case(
        {'steersman_clock_jump_seconds{instance="a"}': "-60x99"},
        {'steersman_clock_jump_seconds{instance="a"}': "0x99"},
        1,
        'instance="a"',
    ),
    "SteersmanAuditLost": Case(
        {'steersman_audit_lost_total{instance="a",why="buffer full"}': "0+1x99"},
        {'steersman_audit_lost_total{instance="a",why="buffer full"}': "7x99"},
        1,
        'instance="a",why="buffer full"',
    ),
    "KubeNodeNotReady": Case(
        {'kube_node_status_condition{node="n",condition="Ready",status="true"}': "0x99"}
        | EXPORTED
        | health("Node/n", reason="NodeNotReady"),
        {
            'kube_node_status_condition{node="n",condition="Ready",status="true"}': "1x99",
            'kube_node_status_condition{node="n",condition="MemoryPressure",status="true"}': "0x99",
        },
        1,
        'node="n",condition="Ready",status="true"',
    ),
    "SteersmanNodeDiskFillingUp": Case(
        {"steersman_node_disk_available_bytes": "14x99", "steersman_node_disk_capacity_bytes": "100x99"},
        {"steersman_node_disk_available_bytes": "16x99", "steersman_node_disk_capacity_bytes": "100x99"},
        1,
    ),
    "SteersmanTrashAtRisk": Case(
        {'steersman_trash_disk_used_ratio{node="n",path="/data"}': "0.86x99"},
        {'steersman_trash_disk_used_ratio{node="n",path="/data"}': "0.84x99"},
        1,
        'node="n",path="/data"',
    ),
    "SteersmanPodsFenced": Case(
        {'steersman_node_fenced_pods_total{node="n"}': "0 0 3x99"},
        {'steersman_node_fenced_pods_total{node="n"}': "3x99"},
        1,
        'node="n"',
    ),
    "SteersmanServicesStale": Case(
        {'steersman_proxy_sync_failures_total{node="n"}': "0 0 1x99"},
        {'steersman_proxy_sync_failures_total{node="n"}': "1x99"},
        1,
        'node="n"',
    ),
    "SteersmanProxyDown": Case(
        {'steersman_envoy_up{node="n"}': "0x99"}, {'steersman_envoy_up{node="n"}': "0 0 1x99"}, 2, 'node="n"'
    ),
    "NodeMemoryHigh": Case(
        {'container_memory_working_set_bytes{id="/",node="n"}': "95x99", 'machine_memory_bytes{node="n"}': "100x99"},
        {'container_memory_working_set_bytes{id="/",node="n"}': "80x99", 'machine_memory_bytes{node="n"}': "100x99"},
        10.5,
        'node="n"',
    ),
    "KubeNodePressure": Case(
        {'kube_node_status_condition{node="n",condition="DiskPressure",status="true"}': "1x99"}
        | EXPORTED
        | health("Node/n", reason="Pressure"),
        {'kube_node_status_condition{node="n",condition="DiskPressure",status="false"}': "1x99"},
        1,
        'node="n",condition="DiskPressure",status="true"',
    ),
    "SteersmanPodNetworkBroken": Case(
        {'kube_node_status_condition{node="n",condition="PodNetworkProblem",status="true"}': "1x99"}
        | EXPORTED
        | health("Node/n"),
        {'kube_node_status_condition{node="n",condition="PodNetworkProblem",status="true"}': "0x99"},
        2,
        'node="n"',
    ),
    "SteersmanAgentReconnects": Case(
        {'steersman_node_sessions_total{node="n"}': "0+1x99"},
        {'steersman_node_sessions_total{node="n"}': "1 2 2x99"},
        5,
        'node="n"',
    ),
    "ContainerOOMKilled": Case(
        RUNNING | {f"container_oom_events_total{{{MAIN}}}": "0 0 1x99"},
        RUNNING | {f"container_oom_events_total{{{MAIN}}}": "1x99"},
        1.5,
        MAIN,
    ),
    "KubePodCrashLooping": Case(
        FAILING
        | {
            f'kube_pod_container_status_waiting_reason{{{MAIN},reason="CrashLoopBackOff"}}': "1 _ _ 1 _ _ 1 _ _ 1 _ _ 1x99"
        },
        RUNNING | {f'kube_pod_container_status_waiting_reason{{{MAIN},reason="ContainerCreating"}}': "1x99"},
        5,
        f'{MAIN},reason="CrashLoopBackOff"',
    ),
    "KubeImagePull": Case(
        FAILING | {f'kube_pod_container_status_waiting_reason{{{MAIN},reason="ImagePullBackOff"}}': "1x99"},
        RUNNING | {f'kube_pod_container_status_waiting_reason{{{MAIN},reason="CrashLoopBackOff"}}': "1x99"},
        5,
        MAIN,
    ),
    "KubePodPending": Case(
        health("Pod/web", state="waiting") | {f'kube_pod_status_phase{{{POD},phase="Pending"}}': "1x99"},
        {f'kube_pod_status_phase{{{POD},phase="Pending"}}': "1x20 0x80"},
        10,
        POD,
    ),
    "KubePodNotReady": Case(
        RUNNING
        | health("Pod/web", state="unknown", reason="NotReady")
        | {f'kube_pod_status_ready{{{POD},condition="true"}}': "0x99"},
        RUNNING | {f'kube_pod_status_ready{{{POD},condition="true"}}': "0x20 1x80"},
        15,
        POD,
    ),
    "SteersmanRouteFailing": Case(
        {f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="503"}}': "0+9x99"},
        {f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="404"}}': "0+9x99"},
        3,
        f'{ROUTE},namespace="shop"',
    ),
    "SteersmanBackendUnreachable": Case(
        {f"envoy_cluster_upstream_rq_cancelled{{{BACKEND}}}": "0+9x99"},
        {
            f"envoy_cluster_upstream_rq_cancelled{{{BACKEND}}}": "0+1x99",
            f"envoy_cluster_upstream_rq_total{{{BACKEND}}}": "0+99x99",
        },
        3,
        f'{BACKEND},namespace="shop"',
    ),
    "SteersmanNoPodInTime": Case(
        {f'steersman_ingress_hold_refused_total{{{ROUTE},namespace="shop",ingress="web",reason="timeout"}}': "0+1x99"},
        {'steersman_ingress_hold_refused_total{namespace="shop",ingress="web",reason="stopped"}': "0+1x99"},
        3,
        f'{ROUTE},namespace="shop"',
    ),
    "KubeServiceWithoutBackends": Case(
        health("Service/web") | {'kube_endpoint_address_available{namespace="shop",endpoint="web"}': "0x99"},
        {'kube_endpoint_address_available{namespace="shop",endpoint="web"}': "0x10 1x99"},
        5,
        'namespace="shop",endpoint="web"',
    ),
    "KubeDeploymentReplicasMismatch": Case(
        health("Deployment/web")
        | {
            'kube_deployment_spec_replicas{namespace="shop",deployment="web"}': "3x99",
            'kube_deployment_status_replicas_available{namespace="shop",deployment="web"}': "2x99",
        },
        {
            'kube_deployment_spec_replicas{namespace="shop",deployment="web"}': "3x99",
            'kube_deployment_status_replicas_available{namespace="shop",deployment="web"}': "3x99",
        },
        10,
        'namespace="shop",deployment="web"',
    ),
    "KubeDeploymentRolloutStuck": Case(
        health("Deployment/web")
        | {f'kube_deployment_status_condition{{{DEPLOYMENT},condition="Progressing",status="false"}}': "1x99"},
        {f'kube_deployment_status_condition{{{DEPLOYMENT},condition="Progressing",status="false"}}': "1x99"},
        5,
        f'{DEPLOYMENT},condition="Progressing",status="false"',
    ),
    "KubeStatefulSetReplicasMismatch": Case(
        STATEFUL_SET | health("StatefulSet/db"), STATEFUL_SET, 15, 'namespace="shop",statefulset="db"'
    ),
    "KubeDaemonSetNotScheduled": Case(
        DAEMON_SET | health("DaemonSet/logs"), DAEMON_SET, 10, 'namespace="shop",daemonset="logs"'
    ),
    "KubeJobFailed": Case(
        FAILED_JOB | health("Job/a"), FAILED_JOB, 0, 'namespace="shop",job_name="a",condition="true"'
    ),
    "KubeHpaNotScaling": Case(
        health("HorizontalPodAutoscaler/web")
        | {f'kube_horizontalpodautoscaler_status_condition{{{HPA},condition="ScalingActive",status="false"}}': "1x99"},
        {f'kube_horizontalpodautoscaler_status_condition{{{HPA},condition="ScalingActive",status="true"}}': "1x99"},
        5,
        f'{HPA},condition="ScalingActive",status="false"',
    ),
    "SteersmanUsageUnknown": Case(
        LEADER
        | {
            'kube_node_status_condition{node="n",condition="Ready",status="true"}': "1x99",
            'steersman_usage_age_seconds{node="other"}': "9x99",
        },
        LEADER
        | {
            'kube_node_status_condition{node="n",condition="Ready",status="true"}': "1x99",
            'steersman_usage_age_seconds{node="n"}': "9x99",
        },
        2,
        'node="n"',
    ),
    "KubeHpaMaxedOut": Case(
        {
            f"kube_horizontalpodautoscaler_status_current_replicas{{{HPA}}}": "4x99",
            f"kube_horizontalpodautoscaler_spec_max_replicas{{{HPA}}}": "4x99",
            f"kube_horizontalpodautoscaler_spec_min_replicas{{{HPA}}}": "1x99",
        },
        {
            f"kube_horizontalpodautoscaler_status_current_replicas{{{HPA}}}": "4x99",
            f"kube_horizontalpodautoscaler_spec_max_replicas{{{HPA}}}": "4x99",
            f"kube_horizontalpodautoscaler_spec_min_replicas{{{HPA}}}": "4x99",
        },
        15,
        HPA,
    ),
    "KubePersistentVolumeClaimPending": Case(
        health("PersistentVolumeClaim/data", state="waiting", reason="NotBound")
        | {f'kube_persistentvolumeclaim_status_phase{{{CLAIM},phase="Pending"}}': "1x99"},
        health("PersistentVolumeClaim/data", state="waiting", reason="NoConsumer")
        | {f'kube_persistentvolumeclaim_status_phase{{{CLAIM},phase="Pending"}}': "1x99"},
        15,
        f'{CLAIM},phase="Pending"',
    ),
    "KubePersistentVolumeFillingUp": Case(
        {"kubelet_volume_stats_available_bytes": "9x99", "kubelet_volume_stats_capacity_bytes": "100x99"},
        {"kubelet_volume_stats_available_bytes": "11x99", "kubelet_volume_stats_capacity_bytes": "100x99"},
        1,
    ),
    "KubePersistentVolumeInodesFillingUp": Case(
        {"kubelet_volume_stats_inodes_free": "9x99", "kubelet_volume_stats_inodes": "100x99"},
        {"kubelet_volume_stats_inodes_free": "0x99", "kubelet_volume_stats_inodes": "0x99"},
        1,
    ),
    "SteersmanFailoverCopyBehind": Case(
        {
            f'kube_persistentvolumeclaim_status_condition{{{CLAIM},condition="FailoverCopyBehind",status="true"}}': "1x99"
        },
        {
            f'kube_persistentvolumeclaim_status_condition{{{CLAIM},condition="FailoverCopyBehind",status="true"}}': "1 1 stale"
        },
        3,
        CLAIM,
    ),
    "KubeQuotaAlmostFull": Case(
        {
            'kube_resourcequota{namespace="shop",resource="pods",type="used"}': "19x99",
            'kube_resourcequota{namespace="shop",resource="pods",type="hard"}': "20x99",
        },
        {
            'kube_resourcequota{namespace="shop",resource="pods",type="used"}': "0x99",
            'kube_resourcequota{namespace="shop",resource="pods",type="hard"}': "0x99",
        },
        15,
        'namespace="shop",resource="pods"',
    ),
    "CPUThrottlingHigh": Case(
        {
            f"container_cpu_cfs_throttled_periods_total{{{MAIN}}}": "0+5x99",
            f"container_cpu_cfs_periods_total{{{MAIN}}}": "0+9x99",
        },
        {
            f"container_cpu_cfs_throttled_periods_total{{{MAIN}}}": "0+1x99",
            f"container_cpu_cfs_periods_total{{{MAIN}}}": "0+9x99",
        },
        16,
        MAIN,
    ),
    "SteersmanObjectUnhealthy": Case(
        health("Widget/a", group="example.com"),
        health("Widget/a", group="example.com", state="waiting")
        | health("Widget/b", group="example.com", state="unknown"),
        15,
        'group="example.com",kind="Widget",namespace="shop",name="a"',
    ),
    "SteersmanApplicationFailing": Case(
        FAILED_JOB | health("Job/a", origin="cronjob/report"), FAILED_JOB, 0, 'namespace="shop",origin="cronjob/report"'
    ),
    "SteersmanHealthNotExported": Case(
        {'up{job="kube-state-metrics"}': "1x99"}, EXPORTED | {'up{job="kube-state-metrics"}': "1x99"}, 3
    ),
    "SteersmanHealthTruncated": Case(
        {"steersman_object_health_dropped_series": "7x99"}, {"steersman_object_health_dropped_series": "0x99"}, 5
    ),
    "SteersmanMembersNotScraped": Case(
        {'up{job="kube-state-metrics"}': "1x99"}, LEADER | {'up{job="kube-state-metrics"}': "1x99"}, 2
    ),
    "TargetDown": Case(
        {'up{job="kubelet",instance="n"}': "1 1 0x99"},
        {'up{job="kubelet",instance="n"}': "1 1 0x4 1x99"},
        2.5,
        'instance="n"',
    ),
    "SteersmanReceiverFailing": Case(  # Alertmanager 0.25 has no counter for Discord until a message fails
        {
            'alertmanager_notifications_failed_total{job="steersman-alertmanager",receiver="a"}': "_ _ "
            + " ".join(f"{count}x3" for count in range(1, 25))
            + " 25"
        },
        {'alertmanager_notifications_failed_total{job="steersman-alertmanager",receiver="a"}': "0 0 3x99"},  # throttled
        3.5,
        'receiver="a"',
    ),
}


@cache
def rules() -> list[dict[str, Any]]:
    """The recording and alerting rules, in the order of their evaluation."""
    files = [yaml.load((RULES / name).read_text(), yaml.CSafeLoader) for name in ALERTING_FILES]
    return [rule for file in files for group in file["groups"] for rule in group["rules"]]


def alerts() -> list[dict[str, Any]]:
    """The alerting rules, except Watchdog."""
    return [rule for rule in rules() if rule.get("alert", "Watchdog") != "Watchdog"]


def with_dependencies(alert: dict[str, Any], *, held: bool = False) -> list[dict[str, Any]]:
    """An alert's rule, with the recording rules and the alerts that it reads. `held` adds the many that can hold it."""
    candidates = [rule for rule in rules() if held or rule.get("record") != "alert:held"]
    needed = [alert]
    for reader in needed:
        needed += [rule for rule in candidates if rule not in needed and _reads(reader, rule)]
    return [rule for rule in rules() if rule in needed]


def _reads(reader: dict[str, Any], rule: dict[str, Any]) -> bool:
    if rule.get("record") == "alert:value":
        return rule["labels"]["alertname"] == reader.get("alert")
    if "alert" in rule and reader.get("record") == "alert:unknown":
        return False  # it names the alerts that it holds
    return rule.get("record", rule.get("alert")) in reader["expr"]
