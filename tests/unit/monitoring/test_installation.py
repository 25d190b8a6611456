"""Where `steer monitoring install` puts its pods, what an update keeps, and how it waits."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman.testing import simulated_cluster
from steersman.types import Deployment, Event, Node, Pod
from steersman_monitoring import installation, state
from steersman_monitoring.manifests import NAMESPACE, Settings, documents
from steersman_monitoring.state import Part, Status
from steersman_node.checks import system


@pytest.fixture
def cluster():
    with simulated_cluster(nodes=3) as simulated:
        yield simulated


async def installed(cluster, settings):
    await installation.install(cluster.async_client, settings)
    cluster.settle()
    return await installation.status(cluster.async_client)


@pytest.mark.release
@pytest.mark.parametrize("order", [list, reversed])
async def test_grafana_and_prometheus_share_a_node_although_others_are_emptier(cluster, monkeypatch, order):
    for node, memory in (("node-1", "7600Mi"), ("node-2", "7500Mi"), ("node-3", "7400Mi")):
        container = {"name": "main", "image": "app", "resources": {"requests": {"cpu": "1", "memory": memory}}}
        spec = {"nodeName": node, "containers": [container]}
        cluster.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": node}, "spec": spec})
    objects = documents(Settings())
    deployments = [document for document in objects if document["kind"] == "Deployment"]
    others = [document for document in objects if document not in deployments]
    monkeypatch.setattr(installation, "documents", lambda *_: [*others, *order(deployments)])
    status = await installed(cluster, Settings())
    assert len({part.node for part in status.parts}) == 1
    assert (status.ready, status.warnings) == (True, ())


@pytest.mark.release
async def test_volumes_on_two_nodes_stay_in_use_and_get_a_warning(cluster):
    (grafana,) = (await installed(cluster, Settings(prometheus_url="http://elsewhere:9090"))).parts
    cluster.client.patch("nodes", grafana.node, {"spec": {"unschedulable": True}})
    prometheus, _ = (await installed(cluster, Settings())).parts
    cluster.client.patch("nodes", grafana.node, {"spec": {"unschedulable": False}})
    status = await installed(cluster, Settings(prometheus_image="prometheus:newer"))
    assert [(part.ready, part.node) for part in status.parts] == [(True, prometheus.node), (True, grafana.node)]
    assert f"steer volume move -n {NAMESPACE} grafana --to {prometheus.node}" in status.warnings[0]


@pytest.mark.release
async def test_a_smaller_volume_is_refused_before_prometheus_gets_a_lower_size_limit(cluster):
    await installed(cluster, Settings(storage="8Gi"))
    before = cluster.client.get(Deployment, "prometheus", NAMESPACE)
    with pytest.raises(installation.ShrinkError, match="has 8Gi"):
        await installation.install(cluster.async_client, Settings(storage="5Gi"))
    assert cluster.client.get(Deployment, "prometheus", NAMESPACE).spec == before.spec


async def test_an_update_keeps_the_password_the_size_and_the_address(cluster):
    first = await installed(cluster, Settings(storage="8Gi", service_type="NodePort"))
    kept = await installation.installed_settings(cluster.async_client)
    second = await installed(cluster, Settings(grafana_image="grafana:newer", **kept))
    assert Settings(**kept) == Settings(storage="8Gi", service_type="NodePort")
    assert (second.password, second.url) == (first.password, first.url)


@pytest.mark.parametrize(("in_lab", "service_type"), [(False, "ClusterIP"), (True, "LoadBalancer")])
async def test_only_a_labs_grafana_gets_an_address_by_default(cluster, monkeypatch, in_lab, service_type):
    async def status(_client):
        return SimpleNamespace(in_lab=in_lab)

    monkeypatch.setattr(type(cluster.async_client), "cluster_status", status)
    assert Settings(**await installation.installed_settings(cluster.async_client)).service_type == service_type


async def test_the_address_is_that_of_grafanas_own_node_if_the_load_balancer_has_it():
    addresses = {"node-1": "192.0.2.1", "node-2": "192.0.2.2"}

    async def service(*_):
        return {"status": {"loadBalancer": {"ingress": [{"ip": address} for address in addresses.values()]}}}

    async def nodes(_kind):
        return [
            Node.from_dict(
                {"metadata": {"name": name}, "status": {"addresses": [{"type": "InternalIP", "address": ip}]}}
            )
            for name, ip in addresses.items()
        ]

    assert await state._url(SimpleNamespace(get=service, list=nodes), "node-2") == "http://192.0.2.2:3000"


@pytest.mark.parametrize(
    ("url", "needs_forwarding"),
    [("http://127.1.0.2:3000", True), ("http://127.0.0.1:3000", False), ("http://192.0.2.2:3000", False)],
)
def test_under_wsl_grafanas_address_is_one_that_windows_reaches(monkeypatch, url, needs_forwarding):
    monkeypatch.setattr(system, "read", lambda: system.System(kernel="6.6.87.2-microsoft-standard-WSL2"))
    *_, line = Status((), url, "secret").lines()
    assert ("steer port-forward" in line, url in line) == (needs_forwarding, not needs_forwarding)


def client_with(container_status, *events, node_ready="True"):
    """A client that has Grafana's pod on node-1, with events of these reasons."""
    pod = {
        "metadata": {"name": "grafana-1"},
        "spec": {"nodeName": "node-1", "containers": [{"name": "grafana", "image": "grafana:13"}]},
        "status": {"phase": "Pending", "containerStatuses": [{"name": "grafana", **container_status}]},
    }
    node = {"metadata": {"name": "node-1"}, "status": {"conditions": [{"type": "Ready", "status": node_ready}]}}
    objects = {
        Pod: [Pod.from_dict(pod)],
        Node: [Node.from_dict(node)],
        Event: [Event.from_dict({"metadata": {"name": reason}, "reason": reason}) for reason in events],
    }

    async def list_objects(kind, *_, **__):
        return objects[kind]

    return SimpleNamespace(list=list_objects)


GRAFANA = Deployment.from_dict({"metadata": {"name": "grafana"}})
CREATING = {"state": {"waiting": {"reason": "ContainerCreating"}}}


@pytest.mark.parametrize(
    ("events", "node_ready", "image"),
    [
        (["Scheduled", "Pulling"], "True", "grafana:13"),
        (["Scheduled"], "True", ""),
        (["Pulling", "Pulled"], "True", ""),
        (["Pulling"], "Unknown", ""),
    ],
)
async def test_a_download_lasts_from_pulling_to_pulled_on_a_ready_node(events, node_ready, image):
    part = await state._part(client_with(CREATING, *events, node_ready=node_ready), GRAFANA)
    assert part.downloading == image


async def test_a_crash_loop_fails_with_the_last_line_of_the_log():
    crashing = {
        "restartCount": 2,
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"exitCode": 2, "message": "starting\nerror loading config\n"}},
    }
    part = await state._part(client_with(crashing), GRAFANA)
    assert part.failed
    assert "code 2: error loading config" in part.problem


@pytest.mark.parametrize(("image", "ready"), [("grafana:13", True), ("", False)])
async def test_the_timeout_does_not_run_during_a_download(monkeypatch, image, ready):
    waiting = Part("grafana", ready=False, problem="node-1 is downloading grafana:13", downloading=image)
    parts = iter([waiting] * 5 + [replace(waiting, ready=True, downloading="")] * 2)

    async def status(_client, **_options):
        return Status((next(parts),), "", "secret")

    monkeypatch.setattr(installation, "status", status)
    monkeypatch.setattr(installation, "POLL_S", 0.002)
    lines = []
    assert (await installation.wait(None, 0.001, lines.append)).ready == ready
    assert (waiting.problem in lines) == ready


async def test_only_the_last_poll_reads_more_than_the_parts(cluster, monkeypatch):
    expected = await installed(cluster, Settings())
    read_connection = AsyncMock(wraps=state.autoscaler.connection)
    monkeypatch.setattr(state.autoscaler, "connection", read_connection)
    starting = Part("prometheus", ready=False)
    earlier = [starting] * 3
    part_of = state._part

    async def part(client, deployment):
        return earlier.pop() if earlier else await part_of(client, deployment)

    monkeypatch.setattr(state, "_part", part)
    monkeypatch.setattr(installation, "POLL_S", 0)

    assert await installation.wait(cluster.async_client, None, print) == expected
    assert not earlier
    assert read_connection.await_count == 1
