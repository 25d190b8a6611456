"""custom.metrics.k8s.io and external.metrics.k8s.io, measured by a real Prometheus that watches itself as two pods, a
node and a queue.
"""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.integration.served import InProcessCluster
from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

CUSTOM, EXTERNAL = "/apis/custom.metrics.k8s.io", "/apis/external.metrics.k8s.io"
RULES: dict[str, Any] = {
    "custom": [
        {"name": "up", "query": 'sum by (pod) (max_over_time(up{namespace="$namespace",pod=~"$names"$labels}[1h]))'},
        {
            "name": "heat",
            "resource": "nodes",
            "query": 'sum by (node) (max_over_time(up{node=~"$names"$labels}[1h]) * 41.5)',
        },
        {
            "name": "pods_up",
            "resource": "namespaces",
            "query": 'sum by (namespace) (max_over_time(up{namespace=~"$names"}[1h]))',
        },
    ],
    "external": [
        {"name": "queue_messages", "query": 'max_over_time(up{namespace="$namespace",queue!=""$labels}[1h]) * 7'}
    ],
}


def watched(port: int) -> dict[str, Any]:
    """A configuration of Prometheus: one page, seen as several things."""
    seen = (
        {"namespace": "default", "pod": "web.1", "tier": "front"},
        {"namespace": "default", "pod": "db", "tier": "back"},
        {"namespace": "other", "pod": "web.1"},
        {"node": "node-1"},
        {"namespace": "default", "queue": "mail"},
        {"namespace": "default", "queue": "print"},
    )
    jobs = [
        {"job_name": f"j{n}", "static_configs": [{"targets": [f"127.0.0.1:{port}"], "labels": labels}]}
        for n, labels in enumerate(seen)
    ]
    return {"global": {"scrape_interval": "1s"}, "scrape_configs": jobs}


@pytest.fixture(scope="session")
async def prometheus(tmp_path_factory: Any) -> AsyncIterator[str]:
    program = shutil.which("prometheus")
    assert program, "no prometheus: scripts/setup --dev installs it"
    folder: Path = tmp_path_factory.mktemp("prometheus")
    (port,) = free_ports(1)
    (folder / "prometheus.yml").write_text(yaml.safe_dump(watched(port)))
    flags = [f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data", "--log.level=error"]
    process = await asyncio.create_subprocess_exec(program, *flags, f"--web.listen-address=127.0.0.1:{port}")
    try:
        yield f"http://127.0.0.1:{port}"
    finally:
        process.kill()
        await process.wait()


@pytest.fixture(scope="session")
async def measured(prometheus: str, tmp_path_factory: Any) -> AsyncIterator[Any]:
    """A member that asks that Prometheus, with three pods and a node."""
    folder: Path = tmp_path_factory.mktemp("measured")
    rules = folder / "metrics.yaml"
    rules.write_text(yaml.safe_dump({"prometheus": prometheus, **RULES}))
    async with InProcessCluster(folder, 1, autoscaler_metrics=rules) as one:
        rest = one.rest()
        for name, app in (("web.1", "web"), ("db", "db"), ("young", "web")):
            spec = {"containers": [{"name": "c", "image": "i"}]}
            body = {"metadata": {"name": name, "labels": {"app": app}}, "spec": spec}
            await rest.made("/api/v1/namespaces/default/pods", body)
        await rest.made("/api/v1/nodes", {"metadata": {"name": "node-1"}})
        seen = {
            f"{EXTERNAL}/v1beta1/namespaces/default/queue_messages": 2,
            f"{CUSTOM}/v1beta1/namespaces/default/pods/*/up": 2,
            f"{CUSTOM}/v1beta1/nodes/*/heat": 1,
        }
        async with asyncio.timeout(PATIENCE_S):
            for path, count in seen.items():  # refused until Prometheus answers, empty until it has looked
                while len((await rest.get(path)).json.get("items", ())) < count:
                    await asyncio.sleep(0.05)
        yield one


@pytest.mark.release
async def test_each_metric_is_discovered(measured: Any) -> None:
    rest = measured.rest()
    for version in ("v1beta1", "v1beta2"):
        discovery = (await rest.get(f"{CUSTOM}/{version}")).json
        assert (discovery["kind"], discovery["groupVersion"]) == ("APIResourceList", f"custom.metrics.k8s.io/{version}")
        namespaced = {one["name"]: one["namespaced"] for one in discovery["resources"]}
        assert namespaced.items() >= {"namespaces/pods_up": False, "nodes/heat": False, "pods/up": True}.items()
        assert {(one["kind"], *one["verbs"]) for one in discovery["resources"]} == {("MetricValueList", "get")}
    kinds = {one["name"]: one["kind"] for one in (await rest.get(f"{EXTERNAL}/v1beta1")).json["resources"]}
    assert kinds["queue_messages"] == "ExternalMetricValueList"
    groups = {one["name"]: one["preferredVersion"]["version"] for one in (await rest.get("/apis")).json["groups"]}
    assert groups["custom.metrics.k8s.io"] == "v1beta2"
    accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
    found = {one["metadata"]["name"]: one for one in (await rest.get("/apis", Accept=accept)).json["items"]}
    pods = found["custom.metrics.k8s.io"]["versions"][0]["resources"][-1]
    assert (pods["resource"], pods["subresources"][0]["subresource"]) == ("pods", "up")


async def test_pods_are_reported_one_by_one_by_label_and_all(measured: Any) -> None:
    rest, pods = measured.rest(), f"{CUSTOM}/v1beta1/namespaces/default/pods"
    one = (await rest.get(f"{pods}/web.1/up")).json
    assert (one["kind"], one["apiVersion"]) == ("MetricValueList", "custom.metrics.k8s.io/v1beta1")
    (value,) = one["items"]
    assert value.pop("timestamp").endswith("Z")
    about = {"kind": "Pod", "namespace": "default", "name": "web.1", "apiVersion": "v1"}
    assert value == {"describedObject": about, "metricName": "up", "value": "1", "selector": None}

    async def names(path: str) -> list[str]:
        return [item["describedObject"]["name"] for item in (await rest.get(path)).json["items"]]

    assert await names(f"{pods}/%2A/up") == ["db", "web.1"], "young was not measured"
    assert await names(f"{pods}/*/up?labelSelector=app%3Dweb") == ["web.1"]
    assert await names(f"{pods}/*/up?metricLabelSelector=tier%3Dback") == ["db"]
    assert await names(f"{pods}/*/up?labelSelector=app%3Dnone") == []
    newer = (await rest.get(f"{CUSTOM}/v1beta2/namespaces/default/pods/db/up?metricLabelSelector=tier%3Dback")).json
    assert newer["items"][0]["metric"] == {"name": "up", "selector": {"matchLabels": {"tier": "back"}}}


async def test_nodes_and_namespaces_have_metrics_too(measured: Any) -> None:
    rest = measured.rest()
    (node,) = (await rest.get(f"{CUSTOM}/v1beta1/nodes/*/heat")).json["items"]
    assert (node["describedObject"], node["value"]) == (
        {"kind": "Node", "name": "node-1", "apiVersion": "v1"},
        "41500m",
    )
    (namespace,) = (await rest.get(f"{CUSTOM}/v1beta1/namespaces/default/metrics/pods_up")).json["items"]
    assert (namespace["describedObject"]["kind"], namespace["value"]) == ("Namespace", "4")


async def test_external_series_come_with_their_labels(measured: Any) -> None:
    rest, path = measured.rest(), f"{EXTERNAL}/v1beta1/namespaces/default/queue_messages"
    body = (await rest.get(path)).json
    assert (body["kind"], {one["metricLabels"]["queue"] for one in body["items"]}) == (
        "ExternalMetricValueList",
        {"mail", "print"},
    )
    (mail,) = (await rest.get(f"{path}?labelSelector=queue%3Dmail")).json["items"]
    assert (mail["metricName"], mail["value"]) == ("queue_messages", "7")
    assert (await rest.get(f"{path}?labelSelector=queue%3Dnone")).json["items"] == []


@pytest.mark.parametrize(
    ("path", "code", "message"),
    [
        (f"{CUSTOM}/v1beta1/namespaces/default/pods/*/nosuch", 404, "could not find the metric nosuch for pods"),
        (f"{CUSTOM}/v1beta1/namespaces/default/pods/young/up", 404, "could not find the metric up for pods young"),
        (f"{CUSTOM}/v1beta1/pods/*/up", 404, "could not find the metric up for pods"),
        (f"{CUSTOM}/v1beta1/namespaces/default/pods/*/up?labelSelector=%3D%3D", 400, "selector"),
        (f"{CUSTOM}/v1beta1/namespaces/default/pods/*/up?metricLabelSelector=a.b%2Fc%3Dd", 400, "Prometheus label name"),
        (f"{EXTERNAL}/v1beta1/namespaces/default/nosuch", 404, "could not find the metric nosuch"),
        (f"{CUSTOM}/v1alpha1/namespaces/default/pods/*/up", 404, "could not find the requested resource"),
    ],
)  # fmt: skip
async def test_what_is_not_there_is_refused_in_the_words_that_clients_know(
    measured: Any, path: str, code: int, message: str
) -> None:
    answer = await measured.rest().get(path)
    assert answer.status == code, answer.body
    assert message in answer.message


async def test_who_reads_a_metric_needs_the_right_to_it(measured: Any) -> None:
    admin, alice = measured.rest(), measured.rest(user="alice")
    path = f"{CUSTOM}/v1beta1/namespaces/default/pods/*/up"
    refused = await alice.get(path)
    assert (refused.status, 'cannot get resource "pods/up"' in refused.message) == (403, True)
    rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
    rules = [{"apiGroups": ["custom.metrics.k8s.io"], "resources": ["pods/up"], "verbs": ["get"]}]
    await admin.made(f"{rbac}/roles", {"metadata": {"name": "measure"}, "rules": rules})
    group = "rbac.authorization.k8s.io"
    binding = {
        "metadata": {"name": "measure"},
        "subjects": [{"kind": "User", "name": "alice", "apiGroup": group}],
        "roleRef": {"kind": "Role", "name": "measure", "apiGroup": group},
    }
    await admin.made(f"{rbac}/rolebindings", binding)
    assert (await alice.get(path)).status == 200
    written = await admin.ask("POST", f"{CUSTOM}/v1beta1/namespaces/default/pods/web.1/up", {})
    assert (written.status, written.headers["Allow"]) == (405, "GET")


async def test_without_a_prometheus_the_groups_are_not_there(rest: Any) -> None:
    assert (await rest.get(f"{CUSTOM}/v1beta1")).status == 404
    groups = {one["name"] for one in (await rest.get("/apis")).json["groups"]}
    assert not {"custom.metrics.k8s.io", "external.metrics.k8s.io"} & groups


@pytest.mark.release
async def test_a_prometheus_that_is_dead_is_no_list_of_nothing(tmp_path_factory: Any) -> None:
    folder: Path = tmp_path_factory.mktemp("dead")
    (port,) = free_ports(1)
    (folder / "metrics.yaml").write_text(json.dumps({"prometheus": f"http://127.0.0.1:{port}", **RULES}))
    async with InProcessCluster(folder, 1, autoscaler_metrics=folder / "metrics.yaml") as one:
        answer = await one.rest().get(f"{EXTERNAL}/v1beta1/namespaces/default/queue_messages")
        assert (answer.status, f"cannot query Prometheus at http://127.0.0.1:{port}" in answer.message) == (503, True)
