"""A normal wake sends no alert, and a failed one does. Samples are 15 seconds apart."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_monitoring.alertmanager.configuration import SUMMARIZED, SUMMARY
from tests.integration.monitoring.cases import CASES, ROUTE
from tests.integration.monitoring.promtool import Series, Test, check, expect, firing, health, scenario
from tests.integration.monitoring.situations import HPA, LEADER, WEB

pytestmark = pytest.mark.release

ALERT = "SteersmanNoPodInTime"


def timeouts(values: str, kind: str = "ingress") -> Series:
    labels = f'namespace="shop",{kind}="web",envoy_route="{kind}/shop/web",reason="timeout"'
    return {f"steersman_ingress_hold_refused_total{{{labels}}}": values}


def answers(code: int, values: str) -> Series:
    return {f'envoy_vhost_route_upstream_rq{{{ROUTE},envoy_response_code="{code}"}}': values}


def messages(until: str, *alerts: str) -> Test:
    """The alerts that have fired so far, without those that Alertmanager leaves to the summary."""
    unsent = "|".join(("Watchdog", *SUMMARIZED))
    query = f'group by (alertname) (count_over_time(ALERTS{{alertstate="firing", alertname!~"{unsent}"}}[{until}]))'
    return expect(query, until, {f'{{alertname="{alert}"}}': 1 for alert in alerts})


def no_backends(values: str, *, state: str = "wrong", origin: str = "deployment/web") -> Series:
    series = {'kube_endpoint_address_available{namespace="shop",endpoint="web"}': "0x200"}
    for subject in ("Deployment/web", "Service/web", "Ingress/web"):
        series |= health(subject, values, state=state, origin=origin)
    return series


def test_normal_wake_sends_no_alert(tmp_path: Path) -> None:
    """The application sleeps for ten minutes, needs 30 seconds to start, and then runs at its maximum of one pod."""
    started = "0x42 1x160"
    series = timeouts("0x200") | {
        f"kube_deployment_spec_replicas{{{WEB}}}": "0x40 1x160",
        f"kube_deployment_status_replicas_available{{{WEB}}}": started,
        'kube_endpoint_address_available{namespace="shop",endpoint="web"}': started,
        f"kube_horizontalpodautoscaler_status_current_replicas{{{HPA}}}": "0x40 1x160",
        f"kube_horizontalpodautoscaler_spec_min_replicas{{{HPA}}}": "0x200",
        f"kube_horizontalpodautoscaler_spec_max_replicas{{{HPA}}}": "1x200",
    }
    for subject in ("Deployment/web", "Service/web", "Ingress/web"):
        series |= health(subject, "_x41 1 1 stale", state="waiting", reason="Progressing", origin="deployment/web")
    ever_fired = 'count by (alertname) (count_over_time(ALERTS{alertstate="firing", alertname!="Watchdog"}[40m]))'
    check(tmp_path, scenario(LEADER | series, expect(ever_fired, "40m", {})), every="1m")


@pytest.mark.parametrize("kind", ["ingress", "httproute", "grpcroute"])
def test_one_request_that_gets_no_pod_sends_an_alert(tmp_path: Path, kind: str) -> None:
    series = LEADER | timeouts("0x7 1x190", kind)
    expectations = firing("5m", f"{ALERT} {kind}/web"), firing("10m")
    check(tmp_path, scenario(series, *expectations))


def test_failing_route_has_one_alert(tmp_path: Path) -> None:
    series = LEADER | timeouts("0x1 1x190") | CASES["SteersmanRouteFailing"].firing
    check(tmp_path, scenario(series, firing("4m", "SteersmanRouteFailing ingress/web")), every="1m")


@pytest.mark.parametrize("served", ["0x7 1x190", "0x13 1x190"], ids=["at once", "later"])
def test_route_that_has_served_a_request_since_sends_no_alert(tmp_path: Path, served: str) -> None:
    series = LEADER | timeouts("0x7 1x190") | answers(200, served)
    check(tmp_path, scenario(series, messages("8m")))


def test_request_that_was_served_before_does_not_hide_a_failed_wake(tmp_path: Path) -> None:
    series = LEADER | timeouts("0x7 1x190") | answers(200, "0x5 1x190")
    check(tmp_path, scenario(series, messages("8m", ALERT)))


@pytest.mark.parametrize("state", ["waiting", "wrong"])
def test_lasting_failure_sends_one_message_and_ends_with_the_failure(tmp_path: Path, state: str) -> None:
    series = LEADER | timeouts("0x3 1x190") | no_backends("_x1 1x44 stale", state=state)
    expectations = (
        expect(f'count(ALERTS{{alertname="{ALERT}", alertstate="firing"}})', "11m", {"{}": 1}),
        firing("14m"),
        messages("14m", ALERT),
    )
    check(tmp_path, scenario(series, *expectations))


def test_failure_that_was_already_reported_sends_no_further_message(tmp_path: Path) -> None:
    series = LEADER | timeouts("0x27 1x170") | no_backends("1x200")
    check(tmp_path, scenario(series, messages("11m", SUMMARY)))


def test_failed_node_sends_no_further_message(tmp_path: Path) -> None:
    series = LEADER | timeouts("0x3 1x190") | CASES["KubeNodeNotReady"].firing
    series |= no_backends("1x7 stale", origin="node/n")
    check(tmp_path, scenario(series, messages("8m", "KubeNodeNotReady")))


def test_alert_is_not_resolved_when_more_requests_fail(tmp_path: Path) -> None:
    series = LEADER | timeouts("0x3 1x190") | answers(503, "0x15 9+9x99")
    check(tmp_path, scenario(series, firing("5m", f"{ALERT} ingress/web")))
