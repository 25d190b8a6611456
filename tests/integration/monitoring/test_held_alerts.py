"""All rules together, while something is silent: which alerts are held, what they say, and what ends them."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_monitoring.alertmanager.configuration import SUMMARY
from tests.integration.monitoring.cases import CASES, CLAIM, EXPORTED, FAILED_JOB, LEADER, MAIN, POD, ROUTE
from tests.integration.monitoring.promtool import Series, Test, check, expect, firing, health, scenario

pytestmark = pytest.mark.release

WEB = "deployment/web"
STATE = 'up{job="kube-state-metrics"}'
JOB = next(iter(FAILED_JOB))
ORDERS = pytest.mark.parametrize("seed", [None, 1, 2])


def during(*spans: tuple[float, float], value: str = "1") -> str:
    """A series that exists in these spans of minutes."""
    present = [any(start <= index / 4 < end for start, end in spans) for index in range(120)]
    return " ".join(value if is_present else "stale" for is_present in present)


def up_during(*spans: tuple[float, float]) -> str:
    return during(*spans).replace("stale", "0")


def play(directory: Path, series: Series, *expectations: Test, seed: int | None = None) -> None:
    check(directory, scenario(series, *expectations), every="15s", seed=seed)


def messages(at: str, *origins: str) -> Test:
    """Until this time, exactly these summaries have fired, and each has started once."""
    started = f'ALERTS_FOR_STATE{{alertname="{SUMMARY}"}}'
    return expect(f"sum by (object) (changes({started}[1h]))", at, {f'{{object="{name}"}}': 0 for name in origins})


def summaries(at: str, count: int) -> Test:
    return expect(f'count(ALERTS{{alertname="{SUMMARY}"}}) or vector(0)', at, {"{}": count})


@ORDERS
def test_a_job_that_is_deleted_while_the_member_is_away_resolves_after_its_return(tmp_path: Path, seed: int) -> None:
    scraped = ((0, 2), (7, 30))
    series = {STATE: up_during(*scraped), "steersman_raft_is_leader": during(*scraped), JOB: during((0, 2))}
    series |= dict.fromkeys(EXPORTED, during(*scraped, value="0"))
    series |= health("Job/a", during((0, 2)), origin="cronjob/report")
    away = (firing("6m", "KubeJobFailed job/a", "SteersmanNoLeader cluster"), summaries("6m", 1))
    back = (firing("10m"), summaries("10m", 0), messages("10m", "cronjob/report"))
    play(tmp_path, series, *away, *back, seed=seed)


def test_a_held_alert_keeps_its_number(tmp_path: Path) -> None:
    series = {
        'up{job="kubelet",node="n"}': up_during((0, 3)),
        'steersman_node_disk_available_bytes{node="n",path="/data"}': during((0, 3), value="12"),
        'steersman_node_disk_capacity_bytes{node="n",path="/data"}': during((0, 3), value="100"),
    }
    play(tmp_path, series, expect('sum(alert:held{alertname="SteersmanNodeDiskFillingUp"})', "15m", {"{}": 0.88}))


def test_the_alerts_of_a_silent_agent_end_when_its_node_is_deleted(tmp_path: Path) -> None:
    series = LEADER | {
        'up{job="envoy",node="n"}': "1x11 0x19 stale",
        'steersman_envoy_up{node="n"}': "0x11 stale",
    }
    play(tmp_path, series, firing("7m", "SteersmanProxyDown node/n", "TargetDown node/n"), firing("9m"))


def test_a_silent_agent_holds_no_alert_of_another_node(tmp_path: Path) -> None:
    series = {'up{job="envoy",node="silent"}': "0x99", 'steersman_envoy_up{node="n"}': "0x11 1x99"}
    play(tmp_path, LEADER | series, firing("4m", "TargetDown node/silent"))


def test_a_full_claim_on_a_dead_node_resolves_when_another_node_reports_free_space(tmp_path: Path) -> None:
    series = {'up{job="kubelet",node="n"}': up_during((0, 3)), f"kube_persistentvolumeclaim_info{{{CLAIM}}}": "1x99"}
    for node, span, available in (("n", (0, 3), "5"), ("other", (7, 30), "50")):
        series[f'kubelet_volume_stats_available_bytes{{{CLAIM},node="{node}"}}'] = during(span, value=available)
        series[f'kubelet_volume_stats_capacity_bytes{{{CLAIM},node="{node}"}}'] = during(span, value="100")
    held = firing("6m45s", "KubePersistentVolumeFillingUp pvc/data", "TargetDown node/n")
    play(tmp_path, LEADER | series, held, firing("8m", "TargetDown node/n"))


def test_the_loss_of_a_second_member_does_not_resolve_the_first(tmp_path: Path) -> None:
    series = CASES["SteersmanMemberDown"].firing | {
        'up{job="apiserver",instance="a"}': "1x99",
        'steersman_raft_is_leader{instance="a"}': "1x7 0x99",
        'steersman_raft_has_leader{instance="a"}': "1x7 0x99",
    }
    play(tmp_path, series, firing("6m", "SteersmanMemberDown member/b", "SteersmanNoLeader cluster"))


def test_a_leader_that_cannot_be_scraped_is_not_reported_as_nodes_without_usage(tmp_path: Path) -> None:
    series = {
        'up{job="apiserver",instance="leader"}': "0x99",
        'steersman_raft_is_leader{instance="b"}': "0x99",
        'steersman_raft_has_leader{instance="b"}': "1x99",
        'kube_node_status_condition{node="n",condition="Ready",status="true"}': "1x99",
    }
    play(tmp_path, series, firing("4m", "TargetDown leader"))


def crashing_until_its_node_dies(*, back: float) -> Series:
    """The node dies in minute 7. The pod stays on it, and crashes again when it is back."""
    alive = ((0, 7), (back, 30))
    series = LEADER | EXPORTED | health("Node/n", during((7, back)), reason="NodeNotReady")
    series |= {
        f'kube_pod_info{{{POD},node="n",created_by_name="web-1"}}': "1x120",
        f'kube_pod_status_phase{{{POD},phase="Running"}}': "1x120",
        f'kube_pod_container_status_waiting_reason{{{MAIN},reason="CrashLoopBackOff"}}': "1x120",
        f'namespace_workload_pod:kube_pod_owner:relabel{{{POD},workload_type="deployment",workload="web"}}': "1x120",
    }
    series |= health("Pod/web", during((7, back)), reason="NodeNotReady", origin="node/n")
    return series | health("Pod/web", during(*alive), origin=WEB) | health("Deployment/web", during(*alive), origin=WEB)


@ORDERS
def test_a_dead_node_does_not_resolve_its_crashing_pod(tmp_path: Path, seed: int) -> None:
    series = crashing_until_its_node_dies(back=11)
    series |= health("Deployment/web", during((7, 11)), reason="NodeNotReady", origin="node/n")
    expectations = (
        firing("10m", "KubeNodeNotReady node/n", "KubePodCrashLooping pod/web"),
        firing("14m", "KubePodCrashLooping pod/web"),
        summaries("14m", 1),
        messages("14m", WEB),
    )
    play(tmp_path, series, *expectations, seed=seed)


@ORDERS
def test_the_alerts_of_a_pod_on_a_dead_node_end_when_its_replacement_is_healthy(tmp_path: Path, seed: int) -> None:
    series = crashing_until_its_node_dies(back=30)
    series |= health("Deployment/web", during((7, 7.5)), reason="NodeNotReady", origin="node/n")
    series |= health("Deployment/web", during((7.5, 11)), state="waiting", reason="Progressing", origin=WEB)
    ended = (firing("13m", "KubeNodeNotReady node/n"), summaries("13m", 0), messages("13m", WEB))
    play(tmp_path, series, summaries("10m45s", 1), *ended, seed=seed)


def test_a_pod_that_recovers_on_a_node_under_pressure_resolves(tmp_path: Path) -> None:
    series = {
        'kube_node_status_condition{node="n",condition="DiskPressure",status="true"}': during((6, 30)),
        f'kube_pod_info{{{POD},node="n"}}': "1x120",
        f'kube_pod_status_ready{{{POD},condition="true"}}': up_during((8, 30)),
        f'kube_pod_container_status_waiting_reason{{{MAIN},reason="ErrImagePull"}}': during((0, 8)),
    }
    series |= LEADER | health("Pod/web", during((0, 8)))
    pressure = "KubeNodePressure node/n"
    play(tmp_path, series, firing("7m30s", pressure, "KubeImagePull pod/web"), firing("11m", pressure))


def test_an_object_that_cannot_be_judged_keeps_its_alert(tmp_path: Path) -> None:
    series = LEADER | health("Widget/a", during((0, 16)), group="example.com")
    series |= health("Widget/a", during((16, 30)), group="example.com", state="unknown", reason="NotJudged")
    check(tmp_path, scenario(series, firing("25m", "SteersmanObjectUnhealthy widget/a")), every="1m")


@ORDERS
def test_the_limit_of_series_resolves_no_alert_in_a_namespace_that_it_affects(tmp_path: Path, seed: int) -> None:
    """Job a gives way to the other jobs of its namespace from minute 2 to 7. Job b is repaired in minute 2."""
    series = LEADER | EXPORTED | {JOB: "1x120", "steersman_object_health_dropped_series": up_during((2, 7))}
    series |= health("Job/a", during((0, 2), (7, 9)))
    for name in "xyz":
        series |= health(f"Job/{name}", state="waiting", reason="Progressing")
    series['kube_job_failed{namespace="blog",job_name="b",condition="true"}'] = "1x120"
    series |= health("Job/b", during((0, 2)), namespace="blog")
    held = (firing("1m", "KubeJobFailed job/a", "KubeJobFailed job/b"), firing("6m", "KubeJobFailed job/a"))
    play(tmp_path, series, *held, summaries("6m", 1), firing("11m"), messages("11m", "job/a", "job/b"), seed=seed)


def test_a_failed_jobs_message_waits_for_its_health(tmp_path: Path) -> None:
    """Otherwise the message has the reason Progressing, of the Job that was still running."""
    series = {JOB: during((1, 30))} | health("Job/a", during((1.25, 30)))
    series |= health("Job/a", during((0, 1.25)), state="waiting", reason="Progressing")
    play(tmp_path, LEADER | series, summaries("1m", 0), summaries("1m15s", 1))


def requests(succeeded: str, failed: str) -> Series:
    series = f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="CODE"}}'
    return LEADER | {series.replace("CODE", "200"): succeeded, series.replace("CODE", "503"): failed}


@pytest.mark.parametrize("succeeded", ["0x4 9 54 99x99", "0x99"], ids=["the visitor stays a while", "gives up"])
def test_a_route_that_failed_briefly_and_is_quiet_pages_nobody(tmp_path: Path, succeeded: str) -> None:
    ever_fired = 'count_over_time(ALERTS{alertname="SteersmanRouteFailing", alertstate="firing"}[1h])'
    play(tmp_path, requests(succeeded, "0x2 27 64x99"), expect(ever_fired, "8m", {}))


@pytest.mark.parametrize(("visitors", "fires"), [("0x99", False), ("0+2x99", True)])
def test_the_requests_of_why_raise_no_alert(tmp_path: Path, visitors: str, fires: bool) -> None:
    series = requests("0x99", "0+2x99")
    series[f'steersman_envoy_route_requests_total{{{ROUTE},node="a"}}'] = visitors
    play(tmp_path, series, firing("8m", *(["SteersmanRouteFailing ingress/web"] if fires else [])))


def test_a_route_whose_rare_requests_all_fail_fires(tmp_path: Path) -> None:
    each_75_seconds = " ".join(f"{count}x4" for count in range(20))
    play(tmp_path, requests("0x99", each_75_seconds), firing("10m", "SteersmanRouteFailing ingress/web"))


def test_a_route_without_backends_does_not_resolve_because_its_visitors_leave(tmp_path: Path) -> None:
    series = requests("0x99", "0+9x12 108x99") | health("Ingress/web", during((0, 11)), reason="NoBackends")
    play(tmp_path, series, firing("10m", "SteersmanRouteFailing ingress/web"), firing("13m"))


def test_a_service_that_nothing_needs_raises_no_alert(tmp_path: Path) -> None:
    """It was wrong while its Job had failed, and is left without pods when that Job is deleted."""
    series = LEADER | {'kube_endpoint_address_available{namespace="shop",endpoint="web"}': "0x99"}
    series |= health("Service/web", during((0, 1.5)), reason="NoBackends", origin="job/a")
    series |= health("Service/web", during((1.5, 30)), state="unknown", reason="Unused")
    play(tmp_path, series, firing("6m"), firing("20m"), messages("20m"))


def test_a_service_that_is_no_longer_needed_does_not_stay_wrong_like_one_that_flaps(tmp_path: Path) -> None:
    series = LEADER | {'kube_endpoint_address_available{namespace="shop",endpoint="web"}': "0x99"}
    series |= health("Service/web", during((0, 3)), reason="NoBackends")
    series |= health("Service/web", during((3, 30)), state="unknown", reason="Unused")
    play(tmp_path, series, firing("6m"), messages("20m"))


def test_a_dead_node_does_not_resolve_while_no_member_answers_or_when_another_node_returns(tmp_path: Path) -> None:
    ready = 'kube_node_status_condition{{node="{}",condition="Ready",status="true"}}'.format
    scraped = ((0, 3), (6, 30))
    series = {STATE: up_during(*scraped), "steersman_raft_is_leader": during(*scraped)}
    series |= dict.fromkeys(EXPORTED, during(*scraped, value="0"))
    series |= {ready("a"): during((0, 3), (7, 30), value="0"), ready("b"): "0x11 stale _x10 1x99"}
    series |= health("Node/a", during((0, 3), (7, 30)), reason="NodeNotReady")
    series |= health("Node/b", during((0, 3)), reason="NodeNotReady")
    dead, other = "KubeNodeNotReady node/a", "KubeNodeNotReady node/b"
    away = firing("5m30s", dead, other, "SteersmanNoLeader cluster")
    play(tmp_path, series, away, firing("6m45s", dead), firing("7m15s", dead))
