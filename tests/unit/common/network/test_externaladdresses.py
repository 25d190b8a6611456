"""Which of a node's addresses are public, and how other nodes learn its ports."""

from __future__ import annotations

import msgspec
import pytest

from steersman.types import Node
from steersman.types.core import NodeAddress
from steersman_common.network.externaladdresses import ExternalPorts, public_addresses
from steersman_control.sessions.documents import NodeDocument
from tests.support.conditions import with_fields


@pytest.mark.parametrize(
    ("internal", "external", "public"),
    [
        (["203.0.113.1", "fd00::1"], [], {"203.0.113.1"}),
        (["10.0.0.1", "2001:db8::1"], ["203.0.113.1"], {"203.0.113.1", "2001:db8::1"}),
        (["192.168.1.2", "2001:db8::1"], [], set()),
        (["100.64.0.7"], [], set()),
        (["not an address"], [], set()),
    ],
)
def test_a_node_is_public_by_its_external_or_its_first_address(internal, external, public):
    addresses = [NodeAddress(type="InternalIP", address=address) for address in internal]
    addresses += [NodeAddress(type="ExternalIP", address=address) for address in external]
    assert public_addresses(addresses) == public


def test_other_nodes_receive_a_nodes_ports_when_they_change():
    def document(ports: str) -> NodeDocument:
        condition = {"type": ExternalPorts.TYPE, "status": "True", "message": ports}
        node = {"metadata": {"name": "a"}, "status": {"conditions": [condition]}}
        return NodeDocument.decode(msgspec.json.encode(with_fields(node, ExternalPorts(tuple(ports.split(", "))))))

    received = Node.from_dict(msgspec.json.decode(document("80/TCP, 53/UDP").for_nodes))
    assert ExternalPorts.of(received) == ExternalPorts(("80/TCP", "53/UDP"))
    assert document("80/TCP").digest != document("443/TCP").digest
