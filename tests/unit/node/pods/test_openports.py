"""The agent of a silent pod's replacement reports its open ports, and does not change its readiness."""

import socket
from ipaddress import ip_address

import pytest

from steersman.types import Pod, Service
from steersman_common.network import ingressproxy
from steersman_common.network.virtualaddresses import ADDRESS_OF
from steersman_common.pods import handover
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_node.host.listeners import Listener
from steersman_node.pods import openports

MARKED = {"labels": {"app": "web"}, "annotations": {handover.REPLACEMENT: "true"}}
MAIN = {"name": "main", "image": "busybox"}
PROBED = MAIN | {"readinessProbe": {"exec": {"command": ["true"]}}}


@pytest.fixture
def sockets(monkeypatch):
    sockets = []
    monkeypatch.setattr(openports, "read_sockets", lambda _netns: sockets)
    return sockets


def listener(port, protocol="tcp", address="0.0.0.0", uid=0):
    return Listener(protocol, ip_address(address), port, 1, uid=uid)


def service(*ports, namespace="default", app="web", annotations=None):
    spec = {"selector": {"app": app}, "ports": [{"port": 80, "targetPort": port} for port in ports]}
    metadata = {"name": "web", "namespace": namespace, "annotations": annotations or {}}
    return Service.from_dict({"metadata": metadata, "spec": spec})


def reported(worker):
    return handover.open_ports(Pod.from_dict({"metadata": {}, "status": worker.status()}))


async def test_the_report_ends_when_all_ports_of_the_services_are_open(node, pod, sockets):
    node.host.assignments.services["default/web"] = service(8080, 9090)
    worker = await node.start(pod(metadata=MARKED))
    await node.time.advance(1)
    assert worker.status()["containerStatuses"][0]["ready"]
    assert reported(worker) == set()

    sockets += [listener(9090), listener(8080, address="127.0.0.1")]
    await node.time.advance(1)
    assert reported(worker) == {"TCP:9090"}

    sockets.append(listener(8080, address="::"))
    await node.time.advance(1)
    assert reported(worker) is None


async def test_without_known_ports_the_report_lasts_until_the_limit(node, pod, sockets):
    sockets += [listener(40000, "udp"), listener(15006, uid=ingressproxy.USER), listener(53, "udp")]
    worker = await node.start(pod(metadata=MARKED))
    await node.time.advance(handover.LIMIT_S - 2)
    assert reported(worker) == {"UDP:53"}
    await node.time.advance(4)
    assert reported(worker) is None


@pytest.mark.parametrize(
    "fields",
    [{}, {"metadata": MARKED, "containers": [PROBED]}, {"metadata": MARKED, "runtimeClassName": "gvisor"}],
    ids=["no replacement", "probe", "sandbox"],
)
async def test_other_pods_report_nothing(node, pod, fields):
    assert reported(await node.start(pod(**fields))) is None


@pytest.mark.usefixtures("sockets")
async def test_a_compose_service_is_reported_until_its_check_passes(node, pod):
    probe = PROBED["readinessProbe"] | {"initialDelaySeconds": 5}
    metadata = MARKED | {"labels": {COMPOSE_PROJECT: "shop"}}
    worker = await node.start(pod(metadata=metadata, containers=[MAIN | {"readinessProbe": probe}]))
    await node.time.advance(3)
    assert reported(worker) == set()
    worker.local.containers["main"].ready = True
    await node.time.advance(1)
    assert reported(worker) is None


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        ([service("web", 81)], {"TCP:8080", "TCP:81"}),
        ([service(81), service(9, annotations={ADDRESS_OF: "web"})], {"TCP:81"}),
        ([service(81, namespace="other"), service(82, app="other"), service()], {"TCP:8080", "UDP:53"}),
    ],
)
def test_the_services_ports_are_expected_or_else_the_declared_ones(pod, services, expected):
    ports = [{"name": "web", "containerPort": 8080}, {"containerPort": 53, "protocol": "UDP"}]
    document = pod(metadata=MARKED, containers=[MAIN | {"ports": ports}])
    assert openports.expected_ports(Pod.from_dict(document), services) == expected


def test_a_real_socket_is_found_only_once_it_listens():
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        wanted = ("tcp", server.getsockname()[1])
        assert wanted not in [(each.protocol, each.port) for each in openports.read_sockets("")]
        server.listen()
        assert wanted in [(each.protocol, each.port) for each in openports.read_sockets("")]
