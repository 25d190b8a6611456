"""Which layouts NAT explains. tests/integration/net/test_guest_nat.py sends real packets through the same layouts."""

from __future__ import annotations

import pytest

from steersman.types import Node
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.network.nat import DIFFERENT_NATS, NOT_ENCRYPTED, Addresses, obstacle_between

VPS = Addresses("vps", "203.0.113.1")
OTHER_VPS = Addresses("other-vps", "203.0.113.2")
CLOUD = Addresses("cloud", "10.0.0.11", external="203.0.113.11")  # a control host behind 1:1 NAT
SAME_VPC = Addresses("same-vpc", "10.0.0.12", external="203.0.113.12")
HOME = Addresses("home", "192.168.1.10", observed="198.51.100.1")
SAME_HOME = Addresses("same-home", "192.168.1.11", observed="198.51.100.1")
OTHER_HOME = Addresses("other-home", "192.168.1.10", observed="198.51.100.2")
OFFICE = Addresses("office", "10.1.0.5")
BEHIND_INNER_ROUTER = Addresses("inner", "192.168.7.2", observed="10.1.0.99")


@pytest.mark.parametrize(
    ("one", "other", "plain", "encrypted"),
    [
        (VPS, OTHER_VPS, None, None),
        (CLOUD, SAME_VPC, None, None),
        (HOME, SAME_HOME, None, None),
        (VPS, HOME, NOT_ENCRYPTED, None),
        (CLOUD, VPS, NOT_ENCRYPTED, None),
        (OFFICE, BEHIND_INNER_ROUTER, NOT_ENCRYPTED, None),
        (CLOUD, HOME, NOT_ENCRYPTED, DIFFERENT_NATS),
        (HOME, OTHER_HOME, NOT_ENCRYPTED, DIFFERENT_NATS),
    ],
)
def test_both_nodes_get_the_same_explanation(one, other, plain, encrypted):
    for is_encrypted, reason in ((False, plain), (True, encrypted)):
        found = obstacle_between(one, other, encrypted=is_encrypted)
        assert (found and found.reason) == reason
        assert found == obstacle_between(other, one, encrypted=is_encrypted)


def test_a_stated_external_address_is_the_first_remedy():
    assert obstacle_between(CLOUD, HOME, encrypted=True).fix.startswith(
        "allow UDP ports 8473 and 8474 to cloud at 203.0.113.11"
    )
    assert obstacle_between(HOME, OTHER_HOME, encrypted=True).fix.startswith("connect the nodes with a VPN")


@pytest.mark.parametrize("observed", ["", "nonsense", "2001:db8::1"])
def test_endpoints_are_valid_distinct_and_of_the_nodes_family(observed):
    addresses = [("InternalIP", "10.0.0.1"), ("ExternalIP", "2001:db8::2"), ("ExternalIP", "203.0.113.1")]
    node = Node.from_dict(
        {
            "metadata": {"name": "a", "annotations": {OBSERVED_ADDRESS: observed}},
            "status": {"addresses": [{"type": kind, "address": address} for kind, address in addresses]},
        }
    )
    assert Addresses.of(node).endpoints(VPS) == ("10.0.0.1", "203.0.113.1")


def test_public_addresses_are_no_endpoints_within_one_network():
    assert CLOUD.endpoints(SAME_VPC) == (CLOUD.internal,)
    assert HOME.endpoints(SAME_HOME) == (HOME.internal,)
    assert CLOUD.endpoints(HOME) == (CLOUD.internal, CLOUD.external)


def test_a_stated_address_is_tried_behind_a_second_router():
    guest = Addresses("guest", "10.0.2.15", external="192.168.1.9", observed=HOME.observed)
    assert guest.endpoints(HOME)[:2] == (guest.internal, guest.external)


def test_a_node_without_an_address_is_behind_nothing():
    assert obstacle_between(Addresses.of(Node.from_dict({"metadata": {"name": "new"}})), HOME, encrypted=False) is None
