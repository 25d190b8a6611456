"""A node's public keys travel from its agent's report, through its Node, to the other nodes."""

from __future__ import annotations

import msgspec
import pytest

from steersman.clock import ManualClock
from steersman.types import Node
from steersman_common.network.nodebalancer import PortsInUse
from steersman_common.network.podencryption import CONDITION, PodTrafficEncrypted, PublicKeys, published_keys
from steersman_common.nodes.conditionfields import ANNOTATION, PodNetworkProblem, annotation
from steersman_common.wellknown import CACHE_TTL
from steersman_control.sessions.documents import NodeDocument
from steersman_control.sessions.reports import node_status_request
from steersman_net.diagnosis import Problem, has_own_fault
from steersman_net.encryption.keeper import EncryptionStatus
from steersman_net.paths import Loss
from steersman_node.settings.pressure import PressureSettings
from steersman_node.settings.registration import Registration
from steersman_node.status.nodestatus import HostFacts, NodeStatus
from tests.unit.control.sessions.plane import running_plane

KEYS = PublicKeys(4, ("A" * 43 + "=", "B" * 42 + "A="))


def reported(node: NodeDocument, fields: PodTrafficEncrypted | None = None) -> NodeDocument:
    status = {"conditions": []}
    if fields is not None:
        conditions = [{"type": CONDITION, "status": "True", "message": repr(fields)}]
        status = {"conditions": conditions, "conditionFields": annotation({fields: repr(fields)})}
    request = node_status_request("a", node, msgspec.json.encode(status), ManualClock().now())
    return NodeDocument.decode(request.object.json)


def test_other_nodes_are_sent_new_keys_but_not_the_rest_of_the_message() -> None:
    plain = NodeDocument.decode(b'{"metadata": {"name": "a"}}')
    encrypting = reported(plain, PodTrafficEncrypted(*KEYS))
    assert published_keys(Node.decode(encrypting.for_nodes)) == KEYS
    assert reported(encrypting, PodTrafficEncrypted(5, KEYS.keys)).digest != encrypting.digest
    assert reported(encrypting, PodTrafficEncrypted(*KEYS, "the rotation is blocked")).digest == encrypting.digest
    assert reported(encrypting).digest == plain.digest


@pytest.mark.parametrize("partial", [True, False])
def test_other_nodes_are_sent_only_a_fault_that_affects_all_pods(partial: bool) -> None:
    plain = NodeDocument.decode(b'{"metadata": {"name": "a"}}')
    condition = {"type": PodNetworkProblem.TYPE, "status": "True", "reason": "TunnelBlocked", "message": "text"}
    fields = annotation({PodNetworkProblem("cause", "fix", partial=partial): "text"})
    status = msgspec.json.encode({"conditions": [condition], "conditionFields": fields})
    broken = NodeDocument.decode(node_status_request("a", plain, status, ManualClock().now()).object.json)
    assert has_own_fault(Node.decode(broken.for_nodes), Loss()) is not partial
    assert (broken.digest == plain.digest) is partial


@pytest.mark.parametrize("by", ["first hello", "later hello", "report"])
async def test_conditions_are_read_from_their_fields(by: str) -> None:
    facts = HostFacts(4, 8 << 30, 100 << 30, "m", "s", "b", "6.1", "Debian", "amd64")
    agent = NodeStatus("a", "10.0.0.1", facts, "containerd://1", PressureSettings(), Registration())
    healthy, _ = agent.document((), [], problem="", now="2026-01-01T00:00:00Z")
    status, _ = agent.document(
        (),
        [],
        problem="",
        now="2026-01-01T00:00:00Z",
        network_problem=Problem("Forwarding", "one; two", "fix it"),
        ports_in_use={"80/TCP"},
        encryption=EncryptionStatus("WireGuard", "any wording", PodTrafficEncrypted(*KEYS)),
    )
    async with running_plane() as plane:
        if by != "first hello":
            await plane.create("Node", "a")
        if by == "report":
            assert not (await plane.report("a", node_status_json=msgspec.json.encode(status))).errors
        else:
            await plane.hello("a", msgspec.json.encode(agent.node(status)))

        other_keys = KEYS._replace(generation=5)
        forged = annotation({PodTrafficEncrypted(*other_keys): "any wording"})
        await plane.client.patch(Node, "a", {"metadata": {"annotations": {ANNOTATION: forged, "mine": "1"}}})
        node = await plane.client.get(Node, "a")
        assert published_keys(node) == KEYS
        assert PodNetworkProblem.of(node) == PodNetworkProblem("one; two", "fix it")
        assert PortsInUse.of(node) == PortsInUse(("80/TCP",))

        await plane.report("a", node_status_json=msgspec.json.encode(healthy))
        annotations = (await plane.client.get(Node, "a")).metadata.annotations
        assert annotations.keys() - {CACHE_TTL} == {"mine"}


@pytest.mark.parametrize("value", ["", "[]", "{", annotation({PodTrafficEncrypted(1, ("short", "keys")): "m"})])
def test_invalid_fields_publish_no_keys(value: str) -> None:
    status = {"conditions": [{"type": CONDITION, "status": "True", "message": "m"}]}
    assert published_keys(Node.from_dict({"metadata": {"annotations": {ANNOTATION: value}}, "status": status})) is None
