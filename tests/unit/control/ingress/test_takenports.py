"""An Ingress or a Gateway reports a port whose visitors go to a Service instead of the proxies."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from steersman.document import Document
from steersman.types import Service
from steersman.types.core import NodeAddress
from steersman_control.controllers.framework.statusconflicts import UNDONE_MAX
from steersman_control.ingress.takenports import PORT_TAKEN, STATUS_ERROR, PortUsers
from tests.support.patience import until
from tests.unit.control.ingress.cluster import NODE, NODE_ADDRESS, IngressCluster
from tests.unit.control.ingress.gateway.world import HTTP, HTTPS, Translated, gateway
from tests.unit.control.sessions.plane import running_plane

IPV6_ADDRESS = "2001:db8::1"
PUBLIC_ADDRESS = "198.51.100.1"
POOL_ADDRESS = "192.0.2.200"
NODES = [
    [
        NodeAddress(type="InternalIP", address=NODE_ADDRESS),
        NodeAddress(type="InternalIP", address=IPV6_ADDRESS),
        NodeAddress(type="ExternalIP", address=PUBLIC_ADDRESS),
    ]
]


def on_nodes(*ports: int, address: str = NODE_ADDRESS) -> Document:
    """Return the status of a Service that has these ports at a node's address."""
    entry = {"ip": address, "ipMode": "Proxy", "ports": [{"port": port, "protocol": "TCP"} for port in ports]}
    condition = {
        "type": "ServedByNodes",
        "status": "True",
        "reason": "Served",
        "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    return {"loadBalancer": {"ingress": [entry]}, "conditions": [condition]}


def users_of(status: Document | None = None, name: str = "first", **spec: Any) -> PortUsers:
    spec = {"type": "LoadBalancer", "clusterIP": "10.96.0.9", "ports": [{"port": 80}], **spec}
    users = PortUsers()
    metadata = {"name": name, "namespace": "default"}
    users.update(f"default/{name}", Service.from_dict({"metadata": metadata, "spec": spec, "status": status or {}}))
    users.begin_round(NODES)
    return users


@pytest.mark.parametrize(
    ("users", "expected"),
    [
        pytest.param(users_of(on_nodes(80)), [NODE_ADDRESS, PUBLIC_ADDRESS], id="on the nodes, over IPv4 only"),
        pytest.param(users_of(), [], id="pending"),
        pytest.param(users_of(on_nodes(81), ports=[{"port": 80}, {"port": 81}]), [], id="got only its other port"),
        pytest.param(users_of({"loadBalancer": {"ingress": [{"ip": POOL_ADDRESS}]}}), [POOL_ADDRESS], id="pool"),
        pytest.param(
            users_of({"loadBalancer": {"ingress": [{"ip": NODE_ADDRESS, "ipMode": "Proxy"}]}}),
            [],
            id="another controller's proxy",
        ),
        pytest.param(users_of(type="ClusterIP", externalIPs=[PUBLIC_ADDRESS]), [PUBLIC_ADDRESS], id="externalIPs"),
        pytest.param(users_of(externalIPs=[IPV6_ADDRESS]), [], id="externalIPs of another family"),
        pytest.param(users_of(externalIPs=["2001:DB8:0::1"], clusterIP="fd00::9"), [IPV6_ADDRESS], id="IPv6"),
        pytest.param(users_of(type="ClusterIP", externalIPs=[NODE_ADDRESS], clusterIP="None"), [], id="headless"),
        pytest.param(users_of(externalIPs=[NODE_ADDRESS], ports=[{"port": 80, "protocol": "UDP"}]), [], id="UDP"),
        pytest.param(
            users_of(type="NodePort", ports=[{"port": 1, "nodePort": 80}]),
            [NODE_ADDRESS, PUBLIC_ADDRESS],
            id="node port",
        ),
    ],
)
def test_a_port_is_taken_only_where_the_service_gets_its_traffic(users: PortUsers, expected: list[str]) -> None:
    taken = users.taken("TCP", 80, (NODE_ADDRESS, PUBLIC_ADDRESS, IPV6_ADDRESS, POOL_ADDRESS))
    assert list(taken.services if taken else ()) == expected


def test_a_listener_whose_port_is_taken_is_not_programmed() -> None:
    cluster = Translated(gateway(HTTP, HTTPS), port_users=users_of(on_nodes(80)))
    assert cluster.reasons("Gateway", "edge", "http")["Programmed"] == f"False/{PORT_TAKEN}"
    assert cluster.reasons("Gateway", "edge", "https")["Programmed"] == "True/Programmed"
    assert ("TCP", 80) in cluster.ports, "the proxies are ready for the end of the conflict"


def test_a_gateways_own_service_takes_nothing_from_it() -> None:
    own_service = f"""
        kind: Service
        metadata: {{name: edge-steersman, labels: {{app.kubernetes.io/managed-by: steersman-gateway}}}}
        status: {{loadBalancer: {{ingress: [{{ip: {POOL_ADDRESS}}}]}}}}
    """
    users = users_of({"loadBalancer": {"ingress": [{"ip": POOL_ADDRESS}]}}, name="edge-steersman")
    cluster = Translated(gateway(HTTP), own_service, pool=True, port_users=users)
    assert cluster.status("Gateway", "edge")["addresses"][0]["value"] == POOL_ADDRESS
    assert cluster.reasons("Gateway", "edge", "http")["Programmed"] == "True/Programmed"


# --- the controller ---


@pytest.fixture
async def cluster() -> AsyncIterator[IngressCluster]:
    async with running_plane() as plane:
        cluster = IngressCluster(plane)
        await plane.create("Namespace", "kube-system")
        await plane.create("Namespace", "theirs")
        await cluster.add_node(NODE, NODE_ADDRESS)
        yield cluster
        await cluster.stop_controller()


async def take(cluster: IngressCluster, port: int, namespace: str = "default") -> None:
    spec = {"type": "LoadBalancer", "ports": [{"port": port}]}
    metadata = {"name": "first", "namespace": namespace}
    await cluster.client.create({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    await cluster.client.patch("services", "first", {"status": on_nodes(port)}, namespace, subresource="status")


async def wait_for_taken_ports(cluster: IngressCluster, ingress: str, *ports: int) -> None:
    expected = [{"port": port, "protocol": "TCP", "error": STATUS_ERROR} for port in ports]

    async def are_listed() -> bool:
        status = (await cluster.client.get("ingresses", ingress, "default")).get("status", {})
        entries = status.get("loadBalancer", {}).get("ingress", ())
        return bool(entries) and entries[0].get("ports", []) == expected

    await until(are_listed, f"the status of {ingress} has the taken ports {ports}")


async def events_with(cluster: IngressCluster, ingress: str, reason: str = PORT_TAKEN) -> list[Document]:
    """Return all events with a reason, as soon as this Ingress has one."""
    events: list[Document] = []

    async def has_event() -> bool:
        cluster.plane.clock.advance(0.1)  # events are written in batches
        events[:] = (await cluster.client.list("events", "default", fields=f"reason={reason}")).items
        return any(event["involvedObject"]["name"] == ingress for event in events)

    await until(has_event, f"{ingress} has the event {reason}")
    return events


async def test_an_ingress_reports_an_older_service_until_that_is_deleted(cluster: IngressCluster) -> None:
    await take(cluster, 80)
    await cluster.plane.caught_up()
    cluster.start_controller()
    await cluster.create_ingress("shop", "shop.example")
    await wait_for_taken_ports(cluster, "shop", 80)
    [event] = await events_with(cluster, "shop")
    assert event["type"] == "Warning"
    assert event["message"].startswith("port 80/TCP is used by Service first,")

    await cluster.client.delete("services", "first", "default")
    await wait_for_taken_ports(cluster, "shop")


async def test_the_event_does_not_name_another_teams_service(cluster: IngressCluster) -> None:
    cluster.start_controller()
    await cluster.create_ingress("shop", "shop.example")
    await wait_for_taken_ports(cluster, "shop")
    await take(cluster, 80, "theirs")
    [event] = await events_with(cluster, "shop")
    assert "a Service in another namespace" in event["message"]
    readable = str([event, await cluster.client.get("ingresses", "shop", "default")])
    assert "first" not in readable.replace("firstTimestamp", "")
    assert "theirs" not in readable


async def test_port_443_concerns_only_ingresses_with_tls(cluster: IngressCluster) -> None:
    await take(cluster, 443)
    cluster.start_controller()
    await cluster.create_ingress("plain", "plain.example")
    await wait_for_taken_ports(cluster, "plain", 443)
    await cluster.create_ingress("secure", "secure.example", tls=True)
    assert len(await events_with(cluster, "secure")) == 1


async def test_other_changes_do_not_repeat_the_event(cluster: IngressCluster) -> None:
    await take(cluster, 80)
    cluster.start_controller()
    await cluster.create_ingress("shop", "shop.example")
    await events_with(cluster, "shop")
    await cluster.add_node("node-2", "192.0.2.2")
    await cluster.wait_for_addresses("shop", NODE_ADDRESS, "192.0.2.2")
    await cluster.create_ingress("later", "later.example")
    assert [event["count"] for event in await events_with(cluster, "later")] == [1, 1]


async def test_a_controller_that_keeps_removing_the_ports_gets_the_status(cluster: IngressCluster) -> None:
    await take(cluster, 80)
    cluster.start_controller()
    await cluster.create_ingress("shop", "shop.example")
    for _ in range(UNDONE_MAX):
        await wait_for_taken_ports(cluster, "shop", 80)
        status = {"loadBalancer": {"ingress": [{"ip": NODE_ADDRESS}]}}
        await cluster.client.patch("ingresses", "shop", {"status": status}, "default", subresource="status")
    await events_with(cluster, "shop", "OtherController")
    await wait_for_taken_ports(cluster, "shop")
