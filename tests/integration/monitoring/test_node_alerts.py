"""The alerts about nodes follow their health. promtool evaluates the real rules on the real state pages."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from steersman.document import Document
from steersman_control.insight.health import cache
from steersman_control.insight.state import Collector, HealthMetrics, health
from steersman_control.registry import REGISTRY
from tests.integration.monitoring.cases import CASES, LEADER
from tests.integration.monitoring.promtool import ALERTING_FILES, Series, Test, check, expect, scenario
from tests.support.nodestates import generated_nodes, node_with
from tests.unit.control.insight.why.world import Scene

pytestmark = pytest.mark.release

ALERT_BY_REASON = {
    "NodeNotReady": "KubeNodeNotReady",
    "Pressure": "KubeNodePressure",
    "Failed": "SteersmanPodNetworkBroken",
    "NodeProblem": "SteersmanObjectUnhealthy",
    "Terminating": "SteersmanObjectUnhealthy",
}
NODE_ALERTS = 'alertname=~"KubeNode.*|SteersmanPodNetworkBroken"'


def world_of(nodes: list[Document]) -> Scene:
    world = Scene()
    for document in nodes:
        world.put(document)
    return world


async def scraped(world: Scene) -> Series:
    state = Collector(lambda kind: world.view().stored(REGISTRY.find(kind=kind), ""), lambda: 1)
    metrics = HealthMetrics(
        REGISTRY, lambda kind: world.view().stored(kind, ""), SimpleNamespace(now=lambda: world.now)
    )
    page = await state.page() + await metrics.text()
    state.forget()
    series = {}
    for line in page.decode().splitlines():
        name, _, value = line.rpartition(" ")
        if name.startswith(("kube_node_status_condition", "steersman_object")):
            series[name] = f"{value}x80"
    return series


def objects_with(matchers: str, names: list[str]) -> Test:
    query = f'group by (object) (ALERTS{{alertstate="firing", object=~"node/.*", {matchers}}})'
    return expect(query, "17m", {f'{{object="node/{name}"}}': 1 for name in names})


async def test_exactly_the_wrong_nodes_have_an_alert_and_it_names_their_reason(tmp_path: Path) -> None:
    nodes = generated_nodes(100)
    world = world_of(nodes)
    answers = [world.why("Node", document["metadata"]["name"]) for document in nodes]
    reasons = {answer.object.name: answer.reason for answer in answers if answer.state == "wrong"}
    expectations = [objects_with('alertname!="SteersmanUsageUnknown"', list(reasons))]  # no usage is scraped here
    for reason, alert in ALERT_BY_REASON.items():
        names = [name for name in reasons if reasons[name] == reason]
        only_these = "" if reason == "NodeNotReady" else f', object=~"node/({"|".join(names)})"'
        assert names
        expectations.append(objects_with(f'alertname="{alert}"{only_these}', names))
    check(tmp_path, scenario(await scraped(world), *expectations), every="1m")


async def test_a_condition_raises_no_alert_if_health_calls_the_node_fine(tmp_path: Path) -> None:
    nodes = [node_with("a", Ready="False"), node_with("b", Ready="True", DiskPressure="True", PodNetworkProblem="True")]
    series = await scraped(world_of(nodes))
    series = {name: values for name, values in series.items() if not name.startswith(f"{health.HEALTH}{{")}
    check(tmp_path, scenario(series, objects_with(NODE_ALERTS, [])), every="1m")


@pytest.mark.parametrize("exported", ["whole", "truncated", "missing", "not judged"])
async def test_labels_and_times_do_not_depend_on_the_export_of_health(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, exported: str
) -> None:
    if exported == "truncated":
        monkeypatch.setattr(health, "MAX_SERIES", 0)
    if exported == "not judged":
        monkeypatch.setattr(cache, "survey", Mock(side_effect=ValueError("a malformed object")))
    nodes = [
        node_with("a", Ready="Unknown", PodNetworkProblem="True"),
        node_with("b", Ready="True", DiskPressure="True", PodNetworkProblem="True"),
    ]
    series = await scraped(world_of(nodes))
    if exported == "missing":
        series = {name: values for name, values in series.items() if name.startswith("kube_")}
    of_a = 'node="a", object="node/a", command="steer why node/a", rank="2", severity="critical", host="a"'
    of_b = 'node="b", object="node/b", command="steer why node/b", rank="2", severity="warning"'
    of_condition = 'job="kube-state-metrics", status="true"'
    alerts = (
        ("KubeNodeNotReady", 45, f'{of_a}, {of_condition}, condition="Ready"'),
        ("KubeNodePressure", 60, f'{of_b}, {of_condition}, condition="DiskPressure"'),
        ("SteersmanPodNetworkBroken", 120, of_b),
    )
    expectations = []
    for name, after_s, labels in alerts:
        query = f'sum without (alertname, alertstate) (ALERTS{{alertname="{name}", alertstate="firing"}})'
        expectations += [expect(query, f"{after_s - 15}s", {}), expect(query, f"{after_s}s", {f"{{{labels}}}": 1})]
    check(tmp_path, scenario(series, *expectations), every="15s")


def test_the_alert_of_a_lost_node_names_its_applications(tmp_path: Path) -> None:
    series = LEADER | CASES["KubeNodeNotReady"][0]
    for name, node, kind in (("db", "n", "StatefulSet"), ("web", "m", "StatefulSet"), ("agent", "n", "DaemonSet")):
        pod = f'namespace="shop",pod="{name}-0"'
        series[f'kube_pod_info{{{pod},node="{node}",created_by_kind="{kind}",created_by_name="{name}"}}'] = "1x99"
    labels = {"node": "n", "host": "n", "object": "node/n", "command": "steer why node/n", "condition": "Ready"}
    expected = {
        "exp_labels": labels | {"severity": "critical", "rank": "2", "status": "true", "job": "kube-state-metrics"},
        "exp_annotations": {
            "summary": "Node n is not Ready",
            "description": "Affected: shop/db. Its pods are replaced on other nodes if there is capacity. Run `steer describe "
            "node n`, and check the host and its steer-node log. If the host is permanently lost, run `steer node recover n`.",
        },
    }
    test = scenario(series)
    test["alert_rule_test"] = [{"alertname": "KubeNodeNotReady", "eval_time": "5m", "exp_alerts": [expected]}]
    check(tmp_path, test, files=("kubernetes.yml", *ALERTING_FILES))
