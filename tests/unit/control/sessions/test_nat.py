"""When a member concludes that a node is behind NAT, and how the other nodes learn of it."""

from __future__ import annotations

import pytest

from steersman.types import Node
from steersman_common.network.nat import Addresses, observed_address
from steersman_control.sessions.joinaddresses import external_members, sample
from tests.unit.control.sessions.plane import running_plane

MEMBER, OTHER = "10.0.0.11:7443", "203.0.113.11:7443"
NODE = b'{"metadata": {}, "status": {"addresses": [{"type": "InternalIP", "address": "192.168.1.10"}]}}'


@pytest.mark.parametrize(
    ("dialled", "source", "expected"),
    [
        (MEMBER, "192.168.1.10", ""),
        (MEMBER, "100.64.0.3", ""),  # the host's second interface
        (MEMBER, "127.0.0.1", ""),
        (MEMBER, "10.0.0.222", "10.0.0.222"),
        (OTHER, "10.0.0.222", ""),  # a load balancer
        (OTHER, "198.51.100.1", "198.51.100.1"),
        (MEMBER, "", ""),
    ],
)
def test_only_a_foreign_source_address_is_a_sign_of_nat(dialled, source, expected):
    assert observed_address(source, ["192.168.1.10", "100.64.0.3"], is_direct=dialled == MEMBER) == expected


def test_an_older_agent_gives_no_evidence():
    assert observed_address("198.51.100.1", [], is_direct=True) == ""


async def test_other_nodes_get_the_address_of_each_new_session():
    digests = set()
    async with running_plane() as plane:
        for observed in ("198.51.100.1", "198.51.100.2", ""):
            await plane.hello("home", NODE, observed_address=observed)
            document = plane.feeds.nodes.get("", "home")
            digests.add(document.digest)
            assert Addresses.of(Node.decode(document.for_nodes)).observed == observed
    assert len(digests) == 3


def test_a_joining_host_learns_of_each_network_and_of_the_members_external_addresses():
    nodes = [Addresses(f"cloud-{n}", f"10.0.0.{n}", f"203.0.113.{n}") for n in range(1, 200)]
    nodes.append(Addresses("home", "10.0.0.11", "198.51.100.1", "198.51.100.1"))  # with the member's private address
    assert len(sample(nodes)) == 2
    assert external_members([MEMBER, "control-2:7443"], nodes) == [OTHER]
