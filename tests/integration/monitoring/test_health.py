"""The alerts that follow the health of objects, and the one message for each problem."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_monitoring.alertmanager.configuration import SUMMARIZED, SUMMARY
from tests.integration.monitoring.cases import CASES, CLAIM, FAILED_JOB, LEADER, MAIN, POD, ROUTE, RUNNING, STATEFUL_SET
from tests.integration.monitoring.promtool import NEWEST, Series, Test, check, expect, firing, health, scenario

WEB = "deployment/web"


def messages(until: str, *origins: str) -> list[Test]:
    """Exactly these summaries have fired. Each has started once, and still fires."""
    started = f'ALERTS_FOR_STATE{{alertname="{SUMMARY}"}}'
    never_restarted = {f'{{object="{origin}"}}': 0 for origin in origins}
    return [
        expect(f"sum by (object) (changes({started}[1h]))", until, never_restarted),
        expect(f"sum by (object) (0 * {started})", until, never_restarted),
    ]


def play(directory: Path, series: Series, *expectations: Test) -> None:
    check(directory, scenario(LEADER | series, *expectations))


def crashing_application() -> Series:
    series: Series = {}
    for name in (
        "KubePodCrashLooping",
        "KubeServiceWithoutBackends",
        "KubeDeploymentReplicasMismatch",
        "KubeHpaNotScaling",
    ):
        series |= {key: values for key, values in CASES[name].firing.items() if key.startswith("kube_")}
    for subject in ("Pod/web", "Deployment/web", "Service/web", "HorizontalPodAutoscaler/web", "Ingress/web"):
        series |= health(subject, origin=WEB)
    return series


@pytest.mark.release
def test_each_alert_that_alertmanager_drops_has_a_summary(tmp_path: Path) -> None:
    summaries = f'count(ALERTS{{alertname="{SUMMARY}", alertstate="firing"}})'
    cases = [CASES[name] for name in SUMMARIZED]
    scenarios = [scenario(case.firing, expect(summaries, f"{int(case.after) + 1}m", {"{}": 1})) for case in cases]
    check(tmp_path, *scenarios, every="1m")


def test_a_failing_application_has_an_alert_for_each_object_and_one_message(tmp_path: Path) -> None:
    series = crashing_application() | {f"container_oom_events_total{{{MAIN}}}": "0 0 1x99"}
    series[f'kube_persistentvolumeclaim_status_phase{{{CLAIM},phase="Pending"}}'] = "1x99"
    series[f'kube_pod_spec_volumes_persistentvolumeclaims_info{{{POD},persistentvolumeclaim="data"}}'] = "1x99"
    series |= health("PersistentVolumeClaim/data")
    alerts = (
        "KubePodCrashLooping pod/web",
        "KubeDeploymentReplicasMismatch deployment/web",
        "KubeServiceWithoutBackends service/web",
        "KubeHpaNotScaling hpa/web",
        "KubePersistentVolumeClaimPending pvc/data",
        "SteersmanObjectUnhealthy ingress/web",
    )
    play(tmp_path, series, firing("17m", *alerts), *messages("17m", WEB))


def test_the_message_lists_the_alerts_of_its_problem(tmp_path: Path) -> None:
    labels = {"namespace": "shop", "origin": "cronjob/report", "object": "cronjob/report", "rank": "5"}
    expected = {
        "exp_labels": {**labels, "severity": "warning", "command": "steer why -n shop cronjob/report"},
        "exp_annotations": {
            "summary": "cronjob/report in namespace shop is failing",
            "description": "Reason: Failed. Its alerts: KubeJobFailed (job/a). Further effects of this problem send no message.",
        },
    }
    test = scenario(LEADER | FAILED_JOB | health("Job/a", origin="cronjob/report"))
    test["alert_rule_test"] = [{"alertname": SUMMARY, "eval_time": at, "exp_alerts": [expected]} for at in ("0s", "1m")]
    check(tmp_path, test)


@pytest.mark.release
def test_a_changing_reason_changes_the_text_but_restarts_no_alert(tmp_path: Path) -> None:
    series = (
        FAILED_JOB | health("Job/a", "1x8 stale", reason="ImagePull") | health("Job/a", "_x9 1x99", reason="Failed")
    )
    labels = {"namespace": "shop", "origin": "job/a", "object": "job/a", "rank": "5", "severity": "warning"}
    test = scenario(LEADER | series, *messages("12m", "job/a"))
    test["alert_rule_test"] = []
    for at, reasons in (("1m", "ImagePull"), ("3m", "Failed, ImagePull"), ("12m", "Failed")):
        annotations = {
            "summary": "job/a in namespace shop is failing",
            "description": f"Reason: {reasons}. Its alerts: KubeJobFailed (job/a). "
            "Further effects of this problem send no message.",
        }
        expected = {"exp_labels": {**labels, "command": "steer why -n shop job/a"}, "exp_annotations": annotations}
        test["alert_rule_test"].append({"alertname": SUMMARY, "eval_time": at, "exp_alerts": [expected]})
    check(tmp_path, test)


@pytest.mark.release
@pytest.mark.parametrize("program", ["promtool", NEWEST])
def test_a_routes_alert_has_the_reasons_of_its_backends(tmp_path: Path, program: str) -> None:
    series = {f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="503"}}': "0+9x99"}
    series |= health("Pod/web", reason="OutOfMemory", origin=WEB) | health(
        "Ingress/web", reason="NoBackends", origin=WEB
    )
    series |= health("Pod/other", reason="ImagePull")
    common = {"namespace": "shop", "object": "ingress/web", "rank": "5"}
    route = {
        "exp_labels": {
            **common,
            "envoy_route": "ingress/shop/web",
            "severity": "critical",
            "command": "steer why -n shop ingress/web",
        },
        "exp_annotations": {
            "summary": "100% of the requests to ingress/shop/web fail",
            "description": "Reason: NoBackends, OutOfMemory. Requests end with a server error, or their clients give up before "
            "the answer. Check that the route's Service has ready pods, and read their logs.",
        },
    }
    test = scenario(LEADER | series)
    test["alert_rule_test"] = [{"alertname": "SteersmanRouteFailing", "eval_time": "8m", "exp_alerts": [route]}]
    check(tmp_path, test, program=program)


def test_a_cronjobs_problem_ends_with_its_next_success_although_the_failed_pod_is_kept(tmp_path: Path) -> None:
    series = (
        FAILED_JOB | health("Job/a", "1x8 stale", origin="cronjob/report") | health("Pod/a", origin="cronjob/report")
    )
    alerts = 'count(ALERTS{severity!="none"})'
    play(tmp_path, series, expect(alerts, "1m", {"{}": 2}), expect(alerts, "4m", {}))


@pytest.mark.release
def test_a_route_that_fails_first_is_the_message(tmp_path: Path) -> None:
    requests = {f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="503"}}': "0+9x99"}
    play(tmp_path, crashing_application() | requests, *messages("17m"))


@pytest.mark.release
def test_a_route_that_is_about_to_fire_is_the_message(tmp_path: Path) -> None:
    requests = {f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="503"}}': "0x14 0+9x99"}
    play(tmp_path, crashing_application() | requests, *messages("17m"))


@pytest.mark.release
def test_a_route_that_recovers_before_its_alert_does_not_hide_the_problem(tmp_path: Path) -> None:
    code = f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="{{}}"}}'
    requests = {code.replace("{}", "503"): "0x16 90x99", code.replace("{}", "200"): "0+9x99"}
    play(tmp_path, crashing_application() | requests, *messages("8m", WEB))


@pytest.mark.release
def test_an_httproute_that_fails_first_is_the_message(tmp_path: Path) -> None:
    requests = {'envoy_vhost_route_upstream_rq{envoy_route="httproute/shop/web",envoy_response_code="503"}': "0+9x99"}
    route = health("HTTPRoute/web", origin=WEB, group="gateway.networking.k8s.io")
    play(tmp_path, crashing_application() | route | requests, *messages("17m"))


@pytest.mark.release
@pytest.mark.parametrize(
    ("kind", "service", "origins"), [("validating", "web", ()), ("mutating", "web", ()), ("mutating", "other", (WEB,))]
)
def test_a_webhook_that_fails_first_is_the_message(
    tmp_path: Path, kind: str, service: str, origins: tuple[str]
) -> None:
    labels = f'webhook_name="w",service_namespace="shop",service_name="{service}"'
    series = {f"kube_{kind}webhookconfiguration_webhook_clientconfig_service{{{labels}}}": "1x99"}
    series |= CASES["KubeWebhookFailing"].firing
    play(tmp_path, crashing_application() | series, *messages("17m", *origins))


def test_a_flapping_state_or_reason_restarts_no_timer(tmp_path: Path) -> None:
    series = dict(STATEFUL_SET)
    for subject, labels in (("StatefulSet/db", {}), ("Widget/a", {"group": "example.com"})):
        series |= health(subject, "1 1 stale _x12 " * 5, reason="CrashLooping", **labels)
        series |= health(subject, "_x2 1 1 stale _x10 " * 5, reason="NotReady", **labels)
        series |= health(subject, "stale _x3 1x10 " * 5, state="waiting", **labels)
    alerts = ("KubeStatefulSetReplicasMismatch statefulset/db", "SteersmanObjectUnhealthy widget/a")
    play(tmp_path, series, firing("15m", *alerts))


@pytest.mark.release
@pytest.mark.parametrize("kind", ["Service", "Node"])
def test_a_custom_kind_is_not_the_built_in_kind_of_its_name(tmp_path: Path, kind: str) -> None:
    """The built-in Service is unused, and so is fine."""
    series = {'kube_endpoint_address_available{namespace="shop",endpoint="web"}': "0x99"}
    series |= health(f"{kind}/web", group="example.com", reason="NodeNotReady")
    command = f"steer why {'-n shop ' * (kind == 'Service')}{kind.lower()}.example.com/web"
    commands = expect('count by (command) (ALERTS{kind!=""})', "15m", {f'{{command="{command}"}}': 1})
    play(tmp_path, series, firing("15m", f"SteersmanObjectUnhealthy {kind.lower()}/web"), commands)


@pytest.mark.release
def test_the_effects_of_a_deleted_node_have_alerts_because_it_has_none(tmp_path: Path) -> None:
    series = STATEFUL_SET | health("StatefulSet/db", origin="node/gone")
    play(tmp_path, series, firing("15m", "KubeStatefulSetReplicasMismatch statefulset/db"))


@pytest.mark.release
def test_a_standby_and_a_running_job_are_quiet(tmp_path: Path) -> None:
    series = RUNNING | {f'kube_pod_status_ready{{{POD},condition="true"}}': "0x99"}
    series |= health("Job/long", state="waiting", reason="Progressing")
    play(tmp_path, series, expect('count_over_time(ALERTS{severity!="none"}[1h])', "20m", {}))
