"""A node's public keys travel from its agent's report, through its Node, to the other nodes."""

from __future__ import annotations

import msgspec

from control.sessions.documents import NodeDocument
from control.sessions.reports import node_status_request
from steersman.types import Node
from steersman_common.podencryption import CONDITION, PublicKeys, published_keys

KEYS = PublicKeys(4, ("A" * 43 + "=", "B" * 42 + "A="))


def reported(node: NodeDocument, *messages: str) -> NodeDocument:
    conditions = [{"type": CONDITION, "status": "True", "message": message} for message in messages]
    request = node_status_request("a", node, msgspec.json.encode({"conditions": conditions}))
    return NodeDocument.decode(request.object.json)


def test_other_nodes_are_sent_new_keys_but_not_the_rest_of_the_message() -> None:
    plain = NodeDocument.decode(b'{"metadata": {"name": "a"}}')
    encrypting = reported(plain, str(KEYS))
    assert published_keys(Node.decode(encrypting.for_nodes)) == KEYS
    assert reported(encrypting, str(KEYS._replace(generation=5))).digest != encrypting.digest
    assert reported(encrypting, f"{KEYS}; the rotation is blocked").digest == encrypting.digest
    assert reported(encrypting).digest == plain.digest
