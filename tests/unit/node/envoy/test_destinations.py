"""Which resolved addresses Envoy is given. Nothing here opens a connection."""

from __future__ import annotations

import asyncio

import pytest

from steersman.types import Namespace, Node, Pod, Service
from steersman.types.networking import NetworkPolicy
from steersman.types.proxy import AddressBlock, Backend
from steersman_common.network.destinations import ALLOWED_CIDRS
from steersman_node.envoy import resolver
from steersman_node.envoy.destinations import Destinations
from steersman_node.state.assignments import Assignments
from tests.support.objects import stored_pod
from tests.support.patience import PATIENCE_S, until


def refusal(address: str, port: int = 80, origin: str = "a", **fields) -> str:
    objects = Assignments().objects
    objects["Node"]["n"] = Node.from_dict(
        {
            "spec": {"podCIDR": "10.244.1.0/24"},
            "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]},
        }
    )
    objects["Namespace"]["admin"] = Namespace.from_dict(
        {"metadata": {"annotations": {ALLOWED_CIDRS: "bad, 127.0.0.0/8"}}}
    )
    objects["Namespace"]["strict"] = Namespace.from_dict({"metadata": {"labels": {"steersman.io/mesh": "strict"}}})
    objects["NetworkPolicy"]["isolated/p"] = NetworkPolicy.from_dict(
        {"metadata": {"name": "p", "namespace": "isolated"}}
    )
    for number, namespace in enumerate(("open", "isolated", "strict"), 1):
        spec = {
            "clusterIP": f"10.96.0.{number}",
            "selector": {"a": "b"},
            "ports": [{"port": 80, "nodePort": 30000 + number}],
        }
        objects["Service"][f"{namespace}/web"] = Service.from_dict(
            {"metadata": {"name": "web", "namespace": namespace}, "spec": spec}
        )
    objects["Pod"]["isolated/db"] = Pod.from_dict(
        stored_pod("db", namespace="isolated", container={"ports": [{"containerPort": 80, "hostPort": 8000}]})
    )
    backend = Backend(address=f"name.example:{port}", origin=origin, **fields)
    return Destinations(objects, is_own="192.0.2.99".__eq__).refusal(backend, address, port)


@pytest.mark.parametrize(
    ("address", "port", "word"),
    [
        ("127.1.2.3", 80, "loopback"),
        ("::ffff:127.0.0.1", 80, "loopback"),
        ("::", 80, "loopback"),
        ("169.254.0.7", 80, "link-local"),
        ("fe80::1", 80, "link-local"),
        ("10.244.1.5", 8080, "pod network"),
        ("10.96.0.2", 80, "protects"),
        ("10.96.0.3", 80, "protects"),
        ("192.0.2.1", 30002, "protects"),
        ("192.0.2.99", 30003, "protects"),
        ("192.0.2.1", 8000, "protects"),
        ("name.example", 80, "not an IP address"),
    ],
)
def test_forbidden_addresses(address, port, word):
    assert word in refusal(address, port)


def test_allowed_addresses():
    assert not refusal("198.51.100.1", 30002)
    assert not refusal("192.0.2.1", 443)
    assert not refusal("10.96.0.1")
    assert not refusal("10.96.0.2", origin="isolated")
    assert not refusal("127.0.0.1", origin="admin")


def test_egress_policies_apply_to_the_resolved_address():
    egress = (AddressBlock(cidr="198.51.100.0/24", excepted=("198.51.100.128/25",)),)
    assert [bool(refusal(address, egress=egress)) for address in ("198.51.100.1", "198.51.100.200", "2001:db8::1")] == [
        False,
        True,
        True,
    ]


async def test_a_name_is_followed_and_keeps_its_addresses_while_dns_fails(monkeypatch):
    answers = [("192.0.2.1",), None, ("192.0.2.2",)]
    monkeypatch.setattr(resolver, "REFRESH_S", 0)
    monkeypatch.setattr(resolver, "look_up", lambda _host: answers.pop(0) if answers else None)
    seen = []
    names = resolver.Resolver(lambda: seen.append(names.addresses("a", "db.example")))
    assert names.addresses("a", "db.example") is None
    names.update()
    await names.wait(PATIENCE_S)
    await until(lambda: len(seen) == 2, "the second address has arrived")
    names.close()
    await asyncio.sleep(0)
    assert seen == [("192.0.2.1",), ("192.0.2.2",)]
