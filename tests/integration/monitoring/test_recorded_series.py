"""The values of the recording rules."""

from __future__ import annotations

from pathlib import Path

from tests.integration.monitoring.promtool import check, expect, scenario

POD = 'namespace="shop",pod="web"'
KUBERNETES = ("kubernetes.yml",)


def test_a_pods_usage_is_counted_once_although_two_pages_have_it(tmp_path: Path) -> None:
    page = 'metrics_path="/metrics/cadvisor"'
    values = {
        f'{{{POD},container="main",{page}}}': 5,
        f'{{{POD},container="side",{page}}}': 2,
        f"{{{POD},{page}}}": 9,  # the pod's own cgroup
        f'{{{POD},container="main",metrics_path="/metrics/resource"}}': 5,
    }
    series = {f"container_memory_working_set_bytes{labels}": f"{value}x9" for labels, value in values.items()}
    series |= {f"container_cpu_usage_seconds_total{labels}": f"0+{15 * value}x9" for labels, value in values.items()}
    names = (
        "namespace_pod:container_memory_working_set_bytes:sum",
        "namespace_pod:container_cpu_usage_seconds:rate1m",
        "node_namespace_pod_container:container_memory_working_set_bytes",
        "node_namespace_pod_container:container_cpu_usage_seconds_total:sum_irate",
    )
    sums = [expect(f"round(sum({name}), 0.5)", "2m", {"{}": 7}) for name in names]
    check(tmp_path, scenario(series, *sums), files=("recording.yml", *KUBERNETES))


def test_finished_pods_request_nothing(tmp_path: Path) -> None:
    series = {}
    for pod, phase in (("web", "Running"), ("report", "Succeeded")):
        series[f'kube_pod_container_resource_requests{{namespace="shop",pod="{pod}",resource="cpu"}}'] = "2x9"
        for option in ("Running", "Succeeded"):
            series[f'kube_pod_status_phase{{namespace="shop",pod="{pod}",phase="{option}"}}'] = (
                f"{int(option == phase)}x9"
            )
    requested = expect("sum(namespace_cpu:kube_pod_container_resource_requests:sum)", "1m", {"{}": 2})
    check(tmp_path, scenario(series, requested), files=KUBERNETES)


def test_each_pod_has_one_workload(tmp_path: Path) -> None:
    owners = {
        ("ReplicaSet", "web-1"): ("deployment", "web"),
        ("ReplicaSet", "plain"): ("replicaset", "plain"),
        ("StatefulSet", "db"): ("statefulset", "db"),
        ("DaemonSet", "logs"): ("daemonset", "logs"),
        ("Job", "report"): ("job", "report"),
        ("Cluster", "postgres"): ("Cluster", "postgres"),
        ("", ""): ("barepod", "pod-of-"),
    }
    series = {
        'kube_replicaset_owner{replicaset="web-1",owner_kind="Deployment",owner_name="web",owner_is_controller="true"}': "1x9",
        'kube_replicaset_owner{replicaset="plain"}': "1x9",
    }
    expected = {}
    for (kind, name), (workload_type, workload) in owners.items():
        series[f'kube_pod_info{{pod="pod-of-{name}",created_by_kind="{kind}",created_by_name="{name}"}}'] = "1x9"
        expected[f'{{pod="pod-of-{name}",workload_type="{workload_type}",workload="{workload}"}}'] = 1
    workloads = expect("namespace_workload_pod:kube_pod_owner:relabel * 1", "1m", expected)
    check(tmp_path, scenario(series, workloads), files=KUBERNETES)


def test_availability_counts_errors_and_slow_requests(tmp_path: Path) -> None:
    """Of 100 writes, 10 fail and 5 are slow."""
    series = {
        'apiserver_request_total{verb="POST",code="201"}': "0+90x60",
        'apiserver_request_total{verb="POST",code="500"}': "0+10x60",
        'apiserver_request_sli_duration_seconds_count{verb="POST"}': "0+100x60",
        'apiserver_request_sli_duration_seconds_bucket{verb="POST",le="1.0"}': "0+95x60",
    }
    percent = expect(
        "round(100 * apiserver_request:availability30d)", "10m", {'{verb="write"}': 85, '{verb="all"}': 85}
    )
    check(tmp_path, scenario(series, percent), files=KUBERNETES, every="1m")


def test_failed_requests_include_those_that_never_reached_a_pod(tmp_path: Path) -> None:
    """Of 10 requests, 4 succeed, 1 gets an error, 2 get no answer, and 3 end while the proxy connects."""
    route = 'envoy_route="ingress/shop/web"'
    series = {
        f"envoy_vhost_route_upstream_rq_total{{{route}}}": "0+7x9",
        f'envoy_vhost_route_upstream_rq{{{route},envoy_response_code="200"}}': "0+4x9",
        f'envoy_vhost_route_upstream_rq{{{route},envoy_response_code="503"}}': "0+1x9",
        'envoy_cluster_upstream_rq_cancelled{envoy_cluster_name="shop/web_80"}': "0+3x9",
    }
    percent = expect("round(100 * cluster:failed_requests:ratio_rate1m)", "2m", {"{}": 60})
    check(tmp_path, scenario(series, percent), files=("recording.yml",))
