from __future__ import annotations

from typing import Any

import pytest

from steersman.types import EndpointSlice, Service
from steersman.types.proxy import Port
from steersman_control.ingress import proxyservice
from steersman_lab.services import Backends, Listener, listeners
from steersman_lab.topology import Topology

LAB = Topology("lab")


def service(name: str, kind: str, *ingress: str, **spec: Any) -> Service:
    ports = [{"name": "http", "port": 80, "nodePort": 30080}, {"name": "dns", "port": 53, "protocol": "UDP"}]
    return Service.from_dict(
        {
            "metadata": {"name": name, "namespace": "default"},
            "spec": {"type": kind, "ports": ports, **spec},
            "status": {"loadBalancer": {"ingress": [{"ip": ip, "ipMode": "Proxy"} for ip in ingress]}},
        }
    )


def endpoints(name: str, *addresses: str) -> EndpointSlice:
    return EndpointSlice.from_dict(
        {
            "metadata": {"name": "x", "namespace": "default", "labels": {"kubernetes.io/service-name": name}},
            "ports": [{"name": "http", "port": 8080}, {"name": "dns", "port": 5353, "protocol": "UDP"}],
            "endpoints": [{"addresses": [address]} for address in addresses],
        }
    )


def test_a_load_balancer_is_at_its_address_and_node_ports_at_the_labs() -> None:
    found = listeners(
        [service("web", "LoadBalancer", "127.1.0.2")], [endpoints("web", "10.244.1.5", "10.244.0.9")], LAB
    )
    web = Backends("default/web", (("10.244.0.9", 8080), ("10.244.1.5", 8080)))
    assert found == {
        Listener("127.1.0.1", 30080, "TCP"): web,
        Listener("127.1.0.2", 80, "TCP"): web,
        Listener("127.1.0.2", 53, "UDP"): Backends("default/web", (("10.244.0.9", 5353), ("10.244.1.5", 5353))),
    }


def test_addresses_that_are_not_the_labs_and_services_for_inside_have_no_listeners() -> None:
    assert not listeners([service("in", "ClusterIP")], [], LAB)
    assert list(listeners([service("web", "LoadBalancer", "192.0.2.1", "127.1.10.2")], [], LAB)) == [
        Listener("127.1.0.1", 30080, "TCP")
    ]


def test_source_ranges_hold_for_the_load_balancer_alone() -> None:
    found = listeners([service("web", "LoadBalancer", "127.1.0.2", loadBalancerSourceRanges=["10.0.0.0/8"])], [], LAB)
    assert not found[Listener("127.1.0.2", 80, "TCP")].admits("127.0.0.1")
    assert found[Listener("127.1.0.2", 80, "TCP")].admits("10.1.2.3")
    assert found[Listener("127.1.0.1", 30080, "TCP")].admits("127.0.0.1")


def test_ingresses_are_at_the_labs_first_address_too() -> None:
    service, nodes = proxyservice.desired_objects(
        [Port(80, "TCP")], {"node-1": ["172.29.0.101"], "node-2": ["172.29.0.102"]}
    )
    service["status"] = {"loadBalancer": {"ingress": [{"ip": "127.1.0.2"}]}}
    proxies = Backends("kube-system/ingress", (("172.29.0.101", 80), ("172.29.0.102", 80)))
    assert listeners([Service.from_dict(service)], [EndpointSlice.from_dict(nodes)], LAB) == {
        Listener("127.1.0.2", 80, "TCP"): proxies,
        Listener("127.1.0.1", 80, "TCP"): proxies,
    }


@pytest.mark.parametrize(("port", "first"), [(7443, "127.1.0.1"), (7453, "127.1.10.1"), (1, "127.227.238.1")])
def test_every_lab_has_loopback_addresses_of_its_own(port: int, first: str) -> None:
    assert Topology("lab", grpc_port=port).node_port_address == first
