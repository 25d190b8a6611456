from __future__ import annotations

import socket
from typing import Any
from unittest.mock import Mock

from steersman.types import EndpointSlice, Pod, Service
from steersman_net.services.rules import rules_of
from steersman_net.view import NodeEndpoint
from steersman_node.network.balancers import RESTART_GRACE_S, NodeBalancers
from steersman_node.state.assignments import Assignments

OWN = "127.0.0.2"


def service(*ports: int, at: str = OWN, **spec: Any) -> Service:
    listed = [{"port": port, "protocol": "TCP"} for port in ports]
    status = {
        "loadBalancer": {"ingress": [{"ip": at, "ipMode": "Proxy", "ports": listed}]},
        "conditions": [{"type": "ServedByNodes", "status": "True"}],
    }
    spec = {"type": "LoadBalancer", "clusterIP": "10.96.0.7", "ports": listed, **spec}
    return Service.from_dict({"metadata": {"name": "web", "namespace": "default"}, "spec": spec, "status": status})


async def test_a_port_of_the_host_is_never_served_and_returns_only_after_the_grace_period():
    assignments, clock, changed = Assignments(), Mock(**{"monotonic.return_value": 0.0}), Mock()
    balancers = NodeBalancers([OWN, ""], assignments, changed, clock, Mock())

    async def served() -> set[int]:
        return {endpoint.port for endpoint in (await balancers.endpoints()).get("default/web", ())}

    with socket.create_server((OWN, 0)) as program, socket.create_server(("127.0.0.53", 0)) as stub_resolver:
        used, elsewhere = program.getsockname()[1], stub_resolver.getsockname()[1]
        container = {"name": "c", "ports": [{"containerPort": 1, "hostPort": 1}]}
        assignments.pods["default/p"] = Pod.from_dict({"spec": {"containers": [container]}})
        assignments.objects["Service"]["default/web"] = service(used, elsewhere, 1)
        assert await served() == {elsewhere}
        assert balancers.ports_in_use == {f"{used}/TCP", "1/TCP"}
        changed.assert_called_once()
    await balancers._check()
    assert await served() == {elsewhere}
    clock.monotonic.return_value = RESTART_GRACE_S
    await balancers._check()
    assert await served() == {used, elsewhere}
    assignments.objects["Service"]["default/web"] = service(used, at="192.0.2.9")
    assert await served() == set()


def test_the_rules_keep_source_ranges_and_leave_the_other_ports_to_the_host():
    endpoints = {"addressType": "IPv4", "endpoints": [{"addresses": ["10.244.1.5"]}], "ports": [{"port": 8080}]}
    rules = rules_of(
        service(80, loadBalancerSourceRanges=["198.51.100.0/24"]),
        [EndpointSlice.from_dict(endpoints)],
        node_name="a",
        pod_cidr="10.244.1.0/24",
        cluster_cidrs=["10.244.0.0/16"],
        dns_ip="",
        node_endpoints=[NodeEndpoint(OWN, "TCP", 80)],
    )
    chain = rules.elements["services", f"{OWN} . 6 . 80"].removeprefix("goto ")
    assert rules.chains[chain][0] == "ip saddr != { 198.51.100.0/24 } drop"
    assert ("balancers", OWN) not in rules.elements


async def compose_endpoints(*ports: int, at: str) -> frozenset[NodeEndpoint]:
    assignments = Assignments()
    balancers = NodeBalancers([OWN], assignments, Mock(), Mock(**{"monotonic.return_value": 0.0}), Mock())
    document = service(*ports, at=at, externalTrafficPolicy="Local").to_dict()
    document["metadata"]["labels"] = {"compose.steersman.io/project": "shop"}
    assignments.objects["Service"]["default/web"] = Service.from_dict(document)
    return (await balancers.endpoints())["default/web"]


async def test_a_compose_port_of_another_node_is_served_only_for_this_nodes_containers():
    assert await compose_endpoints(1, at="192.0.2.9") == {NodeEndpoint(OWN, "TCP", 1, inside_only=True)}


async def test_a_compose_port_answers_on_localhost_unless_a_program_listens_there():
    with socket.create_server(("127.0.0.1", 0)) as program:
        used = program.getsockname()[1]
        assert await compose_endpoints(1, used, at=OWN) == {
            NodeEndpoint(OWN, "TCP", 1),
            NodeEndpoint(OWN, "TCP", used),
            NodeEndpoint("127.0.0.1", "TCP", 1, inside_only=True),
        }
