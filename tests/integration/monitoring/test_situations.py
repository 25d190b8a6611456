"""All alerts together, in situations that take too long for a lab: symptoms, false alarms, and rules that need days."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_monitoring.settings import NAMESPACE as MONITORING
from tests.integration.monitoring.cases import CASES, EXPORTED
from tests.integration.monitoring.promtool import DAY, Series, Test, check, expect, firing, health, scenario
from tests.integration.monitoring.situations import ALWAYS, HPA, LEADER, NEVER, WEB

DEAD = health("Node/n", reason="NodeNotReady")
CLAIM = 'namespace="shop",persistentvolumeclaim="data"'


def pod(name: str, *, phase: str = "Running", ready: str = NEVER, node: str = "n", created: int = -DAY) -> Series:
    """A pod of the ReplicaSet shop/web-1."""
    labels = f'namespace="shop",pod="{name}"'
    return {
        f'kube_pod_info{{{labels},node="{node}",created_by_kind="ReplicaSet",created_by_name="web-1"}}': ALWAYS,
        f"kube_pod_created{{{labels}}}": f"{created}x200",
        f'kube_pod_status_phase{{{labels},phase="{phase}"}}': ALWAYS,
        f'kube_pod_status_ready{{{labels},condition="true"}}': ready,
    }


def container(metric: str, values: str, reason: str = "", *, pod_name: str = "web", kind: str = "container") -> Series:
    labels = f'namespace="shop",pod="{pod_name}",container="main",reason="{reason}"'
    return {f"kube_pod_{kind}_status_{metric}{{{labels}}}": values}


def deployment(available: str, updated: str = "9x200") -> Series:
    return {
        f"kube_deployment_spec_replicas{{{WEB}}}": "9x200",
        f"kube_deployment_status_replicas_available{{{WEB}}}": available,
        f"kube_deployment_status_replicas_updated{{{WEB}}}": updated,
    }


def workload_of(pod_name: str, workload_type: str, workload: str) -> Series:
    labels = f'namespace="shop",pod="{pod_name}",workload_type="{workload_type}",workload="{workload}"'
    return {f"namespace_workload_pod:kube_pod_owner:relabel{{{labels}}}": ALWAYS}


def agent(up: str) -> Series:
    pages = ("/metrics", "/metrics/cadvisor", "/metrics/resource")
    kubelet = {f'up{{job="kubelet",node="n",metrics_path="{page}"}}': up for page in pages}
    return kubelet | {'up{job="envoy",node="n"}': up}


def node(ready: str) -> Series:
    return {'kube_node_status_condition{node="n",condition="Ready",status="true"}': ready}


def service(name: str, origin: str = "") -> Series:
    """A Service without ready endpoints."""
    series = {f'kube_endpoint_address_available{{namespace="shop",endpoint="{name}"}}': NEVER}
    return series | health(f"Service/{name}", origin=origin)


def fires(directory: Path, series: Series, at: str, *alerts: str) -> None:
    """In a cluster with a leader, exactly these alerts fire."""
    check(directory, scenario(LEADER | series, firing(at, *alerts)), every="1m")


@pytest.mark.release
def test_the_watchdog_fires_without_any_series(tmp_path: Path) -> None:
    watchdog = 'count by (alertname) (ALERTS{alertstate="firing", severity="none"})'
    check(tmp_path, scenario({}, expect(watchdog, "0s", {'{alertname="Watchdog"}': 1})))


# --- one cause gives one page ---


@pytest.mark.release
def test_a_broken_pod_network_has_one_alert_however_long_it_lasts(tmp_path: Path) -> None:
    broken = {'kube_node_status_condition{node="n",condition="PodNetworkProblem",status="true"}': ALWAYS}
    fires(tmp_path, broken | health("Node/n", reason="Failed"), "20m", "SteersmanPodNetworkBroken node/n")
    fires(tmp_path, broken | node(NEVER) | DEAD, "20m", "KubeNodeNotReady node/n")


def test_a_dead_node_has_one_alert_however_long_it_lasts(tmp_path: Path) -> None:
    series = node(NEVER) | agent(NEVER) | deployment(NEVER) | pod("left") | pod("new", phase="Pending", node="")
    series |= workload_of("left", "deployment", "web") | workload_of("new", "deployment", "web")
    series[f'kube_persistentvolumeclaim_status_phase{{{CLAIM},phase="Pending"}}'] = ALWAYS
    series[f'kube_pod_spec_volumes_persistentvolumeclaims_info{{{CLAIM},pod="new"}}'] = ALWAYS
    series[f'kube_horizontalpodautoscaler_info{{{HPA},scaletargetref_name="web"}}'] = ALWAYS
    series[f'kube_horizontalpodautoscaler_status_condition{{{HPA},condition="ScalingActive",status="false"}}'] = ALWAYS
    series['kube_pod_status_unschedulable{namespace="shop",pod="new"}'] = ALWAYS
    series |= DEAD | service("web", "node/n")
    for subject in (
        "Pod/left",
        "Pod/new",
        "Deployment/web",
        "HorizontalPodAutoscaler/web",
        "PersistentVolumeClaim/data",
    ):
        series |= health(subject, origin="node/n")
    series['up{job="pods",namespace="shop",pod="left",node="n"}'] = NEVER
    fires(tmp_path, series, "20m", "KubeNodeNotReady node/n")


@pytest.mark.release
def test_a_dead_node_does_not_hide_a_crash_loop_on_another_node(tmp_path: Path) -> None:
    series = node(NEVER) | pod("web", node="other") | container("waiting_reason", ALWAYS, "CrashLoopBackOff")
    series |= DEAD | health("Pod/web")
    fires(tmp_path, series, "6m", "KubeNodeNotReady node/n", "KubePodCrashLooping pod/web")


@pytest.mark.release
def test_a_daemonsets_pod_on_a_dead_node_hides_nothing_in_its_namespace(tmp_path: Path) -> None:
    series = node(NEVER) | pod("logs") | workload_of("logs", "daemonset", "logs") | deployment(NEVER)
    series |= DEAD | health("Pod/logs", origin="node/n") | service("web")
    series |= health("Deployment/web") | health("PersistentVolumeClaim/data")
    series[f'kube_persistentvolumeclaim_status_phase{{{CLAIM},phase="Pending"}}'] = ALWAYS
    unrelated = (
        "KubeDeploymentReplicasMismatch deployment/web",
        "KubeServiceWithoutBackends service/web",
        "KubePersistentVolumeClaimPending pvc/data",
    )
    fires(tmp_path, series, "16m", "KubeNodeNotReady node/n", *unrelated)


def test_lost_quorum_has_one_alert(tmp_path: Path) -> None:
    series = node(ALWAYS) | agent(NEVER)
    series |= {'steersman_raft_is_leader{instance="a"}': NEVER, 'up{job="apiserver",instance="b"}': NEVER}
    series['apiserver_request_total{code="503"}'] = "0+1x200"
    fires(tmp_path, series, "10m", "SteersmanNoLeader cluster")


@pytest.mark.release
def test_a_dead_single_member_is_reported_as_no_leader(tmp_path: Path) -> None:
    series = {'up{job="kube-state-metrics"}': NEVER, 'up{job="apiserver",instance="a"}': NEVER} | agent(NEVER)
    check(tmp_path, scenario(series, firing("5m", "SteersmanNoLeader cluster")))


@pytest.mark.release
def test_failed_discovery_is_not_reported_as_no_leader(tmp_path: Path) -> None:
    series = {'up{job="kube-state-metrics"}': ALWAYS} | node(ALWAYS) | EXPORTED
    check(tmp_path, scenario(series, firing("5m", "SteersmanMembersNotScraped prometheus")))


@pytest.mark.release
def test_an_agent_that_cannot_be_scraped_has_one_alert(tmp_path: Path) -> None:
    fires(tmp_path, agent(NEVER), "5m", "TargetDown node/n")


@pytest.mark.release
def test_three_pods_stand_for_a_crashing_deployment(tmp_path: Path) -> None:
    series = deployment(NEVER)
    for number in range(9):
        series |= pod(f"web-{number}", created=number - DAY)
        series |= container("waiting_reason", ALWAYS, "CrashLoopBackOff", pod_name=f"web-{number}")
    for subject in ("Deployment/web", "Pod/web-0", "Pod/web-1", "Pod/web-2"):
        series |= health(subject, origin="deployment/web")
    pods = [f"KubePodCrashLooping pod/web-{number}" for number in range(3)]
    fires(tmp_path, series, "20m", *pods, "KubeDeploymentReplicasMismatch deployment/web")


@pytest.mark.release
def test_a_full_disk_is_not_reported_for_each_claim_on_it(tmp_path: Path) -> None:
    series = {
        'steersman_node_disk_available_bytes{node="n",path="/data"}': ALWAYS,
        'steersman_node_disk_capacity_bytes{node="n",path="/data"}': "1000x200",
        f'kubelet_volume_stats_available_bytes{{{CLAIM},node="n"}}': ALWAYS,
        f'kubelet_volume_stats_used_bytes{{{CLAIM},node="n"}}': "20x200",
        f'kubelet_volume_stats_capacity_bytes{{{CLAIM},node="n"}}': "100x200",
    }
    fires(tmp_path, series, "3m", "SteersmanNodeDiskFillingUp node/n")


@pytest.mark.release
def test_a_dead_node_does_not_hide_another_service_of_its_namespace(tmp_path: Path) -> None:
    series = node(NEVER) | pod("left") | workload_of("left", "deployment", "web") | service("web", "node/n")
    series |= DEAD | service("typo")
    fires(tmp_path, series, "6m", "KubeNodeNotReady node/n", "KubeServiceWithoutBackends service/typo")


@pytest.mark.release
def test_a_second_kube_state_metrics_repeats_no_alert(tmp_path: Path) -> None:
    copy = {'kube_node_status_condition{job="services",node="m",condition="Ready",status="true"}': NEVER}
    copy |= health("Node/m", reason="NodeNotReady", job="services")
    fires(tmp_path, node(NEVER) | DEAD | copy, "2m", "KubeNodeNotReady node/n")


# --- an outage, from its start to long after its end ---


def dead_leader(scrapes: int) -> Series:
    """The leader n dies after the fourth scrape, and misses so many. The member b takes over."""
    gone = f"stale _x{scrapes - 1}"
    return {
        'up{job="apiserver",instance="n",member_name="n"}': f"1x3 0x{scrapes - 1} 1x99",
        'steersman_raft_is_leader{instance="n"}': f"1x3 {gone} 0x99",
        'steersman_raft_term{instance="n"}': f"1x3 {gone} 2x99",
        'steersman_raft_member_reachable{instance="n",member="n"}': f"1x3 {gone} 1x99",
        'steersman_raft_is_leader{instance="b"}': "0x3 1x199",
        'steersman_raft_term{instance="b"}': "1x3 2x199",
        'steersman_raft_member_reachable{instance="b",member="n"}': f"1x3 0x{scrapes - 1} 1x99",
    }


def dead_node(scrapes: int) -> Series:
    """The node n dies after the fourth scrape, and misses so many."""
    outage = f"1x3 0x{scrapes - 1} 1x99"
    dead = health("Node/n", f"_x4 1x{scrapes - 1} stale", reason="NodeNotReady")
    return node(outage) | dead | agent(outage) | {'steersman_usage_age_seconds{node="n"}': ALWAYS}


def ever_fired(at: str, *names: str) -> Test:
    """The names of all warnings and critical alerts that have fired until a time."""
    query = 'group by (alertname) (count_over_time(ALERTS{alertstate="firing", severity=~"warning|critical"}[1h]))'
    return expect(query, at, {f'{{alertname="{name}"}}': 1 for name in names})


@pytest.mark.release
def test_a_host_that_is_member_and_node_has_one_alert_within_a_minute(tmp_path: Path) -> None:
    series = dead_leader(14) | dead_node(12)  # the member returns after the agent
    expected = (firing("1m45s", "KubeNodeNotReady node/n"), ever_fired("8m", "KubeNodeNotReady"))
    check(tmp_path, scenario(series, *expected), every="15s")


def test_a_dead_leader_has_one_alert_within_a_minute(tmp_path: Path) -> None:
    expected = (firing("1m45s", "SteersmanMemberDown member/n"), ever_fired("8m", "SteersmanMemberDown"))
    check(tmp_path, scenario(dead_leader(14), *expected), every="15s")


@pytest.mark.release
def test_a_member_that_does_not_return_with_its_agent_fires(tmp_path: Path) -> None:
    series = dead_leader(99) | dead_node(6)
    check(tmp_path, scenario(series, firing("5m", "SteersmanMemberDown member/n")), every="15s")


@pytest.mark.release
def test_a_quick_reboot_is_quiet(tmp_path: Path) -> None:
    rebooted = (dead_leader(3), LEADER | dead_node(3))
    check(tmp_path, *(scenario(series, ever_fired("4m")) for series in rebooted), every="15s")


@pytest.mark.release
def test_a_node_that_is_deleted_after_its_shutdown_is_quiet(tmp_path: Path) -> None:
    series = LEADER | node("1 1 0 stale") | {'up{job="kube-state-metrics"}': ALWAYS}
    series |= health("Node/n", "_ _ 1 stale", reason="NodeNotReady")
    check(tmp_path, scenario(series, ever_fired("2m")), every="15s")


@pytest.mark.release
def test_no_alert_follows_the_return_of_a_node(tmp_path: Path) -> None:
    """The node was cut off, so it has fenced its pods. It ran a webhook, and a rollout has missed its deadline."""
    series = LEADER | dead_node(20) | pod("db", ready="1x3 0x23 1x99") | workload_of("db", "deployment", "web")
    series |= {
        'steersman_node_fenced_pods_total{node="n"}': "0x3 stale _x19 1x99",
        'apiserver_admission_webhook_rejection_count{name="w",error_type="calling_webhook_error"}': "0x3 5x199",
        f'kube_deployment_status_condition{{{WEB},condition="Progressing",status="false"}}': "0x15 1x11 0x99",
    }
    check(tmp_path, scenario(series, ever_fired("20m", "KubeNodeNotReady")))


@pytest.mark.release
def test_no_alert_follows_the_return_of_prometheus(tmp_path: Path) -> None:
    """It missed the outage of its node. Series that ended meanwhile have no staleness marker."""
    series = {
        'up{job="pods",namespace="shop",pod="replaced"}': "1 0",
        'process_start_time_seconds{job="prometheus"}': f"{-DAY}x1 _x5 100x99",
        'apiserver_admission_webhook_rejection_count{name="w",error_type="calling_webhook_error"}': "0x1 _x5 5x99",
    }
    check(tmp_path, scenario(LEADER | series, ever_fired("13m")))


@pytest.mark.release
def test_rebooting_each_member_in_turn_is_not_an_unstable_leader(tmp_path: Path) -> None:
    series = {
        'steersman_raft_leader_changes_total{instance="a"}': "1x9 2x9 3x9 4x9 5x99",
        'steersman_node_sessions_total{node="n"}': "1x9 2x9 4x9 5x9 7x99",
    }
    series |= {f'process_start_time_seconds{{instance="{name}"}}': "0x199" for name in "abc"}
    check(tmp_path, scenario(LEADER | series, ever_fired("12m")), every="1m")


# --- faults that are easy to miss ---


@pytest.mark.release
def test_an_oom_kill_that_ends_the_container_fires_instead_of_the_crash_loop(tmp_path: Path) -> None:
    series = pod("web") | container("waiting_reason", ALWAYS, "CrashLoopBackOff")
    series |= container("last_terminated_reason", ALWAYS, "OOMKilled")
    series |= container("last_terminated_timestamp", "0+15x200")
    fires(tmp_path, series, "8m", "ContainerOOMKilled pod/web")


@pytest.mark.release
def test_a_crash_loop_fires_although_the_container_runs_in_between(tmp_path: Path) -> None:
    series = pod("web", ready="0x1 1x13 " * 12) | container(
        "waiting_reason", "1 1 stale _x13 " * 12, "CrashLoopBackOff"
    )
    series |= health("Pod/web", "1 1 stale _x13 " * 12)
    series |= container("restarts_total", " ".join(f"{count}x15" for count in range(12)))
    check(tmp_path, scenario(LEADER | series, firing("31m", "KubePodCrashLooping pod/web")))


@pytest.mark.release
def test_a_crashing_init_container_fires(tmp_path: Path) -> None:
    series = pod("web", phase="Pending") | container(
        "waiting_reason", ALWAYS, "CrashLoopBackOff", kind="init_container"
    )
    fires(tmp_path, series | health("Pod/web"), "12m", "KubePodCrashLooping pod/web")


@pytest.mark.release
def test_a_running_pod_that_never_becomes_ready_fires(tmp_path: Path) -> None:
    fires(tmp_path, pod("web") | health("Pod/web") | pod("other", ready=ALWAYS), "16m", "KubePodNotReady pod/web")


@pytest.mark.release
def test_a_route_whose_clients_give_up_fires(tmp_path: Path) -> None:
    route = 'envoy_route="httproute/shop/web_v2"'
    series = {
        f"envoy_vhost_route_upstream_rq_total{{{route}}}": "100+15x200",
        f'envoy_vhost_route_upstream_rq{{{route},envoy_response_code="200"}}': "100x200",
    }
    fires(tmp_path, series, "4m", "SteersmanRouteFailing httproute/web.v2")


@pytest.mark.release
def test_an_invalid_route_that_the_proxy_answers_itself_fires(tmp_path: Path) -> None:
    series = {'steersman_envoy_route_errors_total{envoy_route="httproute/shop/web"}': "0+15x200"}
    fires(tmp_path, series, "4m", "SteersmanRouteFailing httproute/web")


@pytest.mark.release
def test_a_backend_that_accepts_no_connection_fires_for_its_service(tmp_path: Path) -> None:
    series = {'envoy_cluster_upstream_rq_cancelled{envoy_cluster_name="shop/web_80#1a2b"}': "0+15x200"}
    fires(tmp_path, series, "4m", "SteersmanBackendUnreachable service/web")


# --- false alarms ---


@pytest.mark.release
def test_a_slow_rollout_is_quiet(tmp_path: Path) -> None:
    """Its pods need longer to start than their probes allow."""
    series = deployment("8x200", " ".join(f"{count}x15" for count in range(9))) | health("Deployment/web")
    check(tmp_path, scenario(LEADER | series, ever_fired("20m")), every="15s")


@pytest.mark.release
def test_an_autoscaler_at_its_maximum_is_no_warning(tmp_path: Path) -> None:
    check(tmp_path, scenario(LEADER | CASES["KubeHpaMaxedOut"].firing, ever_fired("20m")), every="1m")


@pytest.mark.release
def test_a_prometheus_that_has_not_scraped_yet_is_quiet(tmp_path: Path) -> None:
    series = {'up{job="kube-state-metrics"}': "_x4 1x99", 'steersman_raft_is_leader{instance="a"}': "_x5 1x99"}
    check(tmp_path, scenario(series, ever_fired("3m")), every="15s")


@pytest.mark.release
def test_a_pod_that_crashed_while_it_started_is_quiet(tmp_path: Path) -> None:
    series = pod("web", ready="0x4 1x200") | container("waiting_reason", "1x4 stale", "CrashLoopBackOff")
    series |= container("restarts_total", "0 1 2 2 3x200") | health("Pod/web", "1x4 stale")
    check(tmp_path, scenario(LEADER | series, firing("5m30s")))


@pytest.mark.release
def test_a_full_read_only_claim_is_quiet(tmp_path: Path) -> None:
    series = {
        f"kubelet_volume_stats_available_bytes{{{CLAIM}}}": NEVER,
        f"kubelet_volume_stats_capacity_bytes{{{CLAIM}}}": "100x200",
        f'kube_persistentvolumeclaim_access_mode{{{CLAIM},access_mode="ReadOnlyMany"}}': ALWAYS,
    }
    fires(tmp_path, series, "3m")


@pytest.mark.release
def test_a_request_that_succeeds_after_a_retry_has_not_failed(tmp_path: Path) -> None:
    route = 'envoy_route="ingress/shop/web"'
    series = {
        f"envoy_vhost_route_upstream_rq_total{{{route}}}": "0+30x200",
        f"envoy_vhost_route_upstream_rq_retry{{{route}}}": "0+15x200",
        f'envoy_vhost_route_upstream_rq{{{route},envoy_response_code="200"}}': "0+15x200",
    }
    fires(tmp_path, series, "4m")


# --- days, with a sample every six hours ---


def over_days(directory: Path, series: Series, *expectations: dict[str, object]) -> None:
    check(directory, scenario(LEADER | series, *expectations, interval="6h"), every="6h")


@pytest.mark.release
def test_a_node_that_renews_its_certificate_never_alerts(tmp_path: Path) -> None:
    renewed = " ".join(f"{round((7 + 3.5 * renewals) * DAY)}x13" for renewals in range(4))
    series = {'kubelet_certificate_manager_client_expiration_seconds{node="n"}': renewed}
    over_days(tmp_path, series, expect('count_over_time(ALERTS{severity!="none"}[13d])', "13d", {}))


@pytest.mark.release
def test_a_node_that_cannot_renew_alerts_two_days_before_the_expiry(tmp_path: Path) -> None:
    series = {'kubelet_certificate_manager_client_expiration_seconds{node="n"}': f"{7 * DAY}x28"}
    over_days(tmp_path, series, firing("5d"), firing("5d6h", "SteersmanCertificateExpiring node/n"))


@pytest.mark.release
@pytest.mark.parametrize(
    ("namespace", "others", "severity"),
    [
        ("shop", {"steersman_in_lab": NEVER}, "warning"),
        ("shop", {"steersman_in_lab": ALWAYS}, "info"),
        ("shop", {f"steersman_persistentvolumeclaim_backup_disabled{{{CLAIM}}}": ALWAYS}, "info"),
        ("shop", {f'kube_persistentvolumeclaim_status_phase{{{CLAIM},phase="Pending"}}': ALWAYS}, "info"),
        (MONITORING, {}, "info"),
    ],
    ids=["installed", "lab", "left out of backups", "no data yet", "monitoring"],
)
def test_no_backup_is_a_warning_only_for_an_applications_data(
    tmp_path: Path, namespace: str, others: Series, severity: str
) -> None:
    series = {
        "steersman_backup_last_success_timestamp_seconds": NEVER,
        f'kube_persistentvolumeclaim_info{{namespace="{namespace}",persistentvolumeclaim="data"}}': ALWAYS,
    }
    query = 'count by (severity) (ALERTS{alertstate="firing", object="backups"})'
    over_days(tmp_path, series | others, expect(query, "30h", {f'{{severity="{severity}"}}': 1}))


@pytest.mark.release
def test_a_new_cluster_has_a_day_for_its_first_backup(tmp_path: Path) -> None:
    series = {"steersman_backup_last_success_timestamp_seconds": NEVER}
    series['kube_namespace_created{namespace="kube-system"}'] = NEVER
    over_days(
        tmp_path, series, expect('ALERTS{severity!="none"}', "18h", {}), firing("30h", "SteersmanNoBackup backups")
    )


@pytest.mark.release
def test_manual_backups_that_stop_alert_after_36_hours(tmp_path: Path) -> None:
    series = {"steersman_backup_last_success_timestamp_seconds": f"1x3 {DAY}x3 {2 * DAY}x20"}
    over_days(tmp_path, series, firing("3d12h"), firing("3d18h", "SteersmanBackupTooOld backups"))


@pytest.mark.release
def test_a_weekly_backup_alerts_only_when_it_is_overdue(tmp_path: Path) -> None:
    series = {
        "steersman_backup_last_success_timestamp_seconds": ALWAYS,
        "steersman_backup_schedule_deadline_timestamp_seconds": f"{7 * DAY}x40",
    }
    over_days(tmp_path, series, firing("7d"), firing("7d12h", "SteersmanScheduledBackupOverdue backups"))
