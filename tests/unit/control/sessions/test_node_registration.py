"""What an agent's Hello adds to its Node."""

from __future__ import annotations

import msgspec
import pytest

from steersman.types import Node
from tests.unit.control.sessions.plane import running_plane

HELLO = msgspec.json.encode({"metadata": {"name": "a"}, "status": {}})


@pytest.mark.parametrize("exists", [False, True])
async def test_a_node_gets_the_ttl_annotation(exists: bool) -> None:
    async with running_plane() as plane:
        if exists:
            await plane.create("Node", "a")
        await plane.hello("a", HELLO)
        node = await plane.client.get(Node, "a")
    assert node.metadata.annotations["node.alpha.kubernetes.io/ttl"] == "0"


async def test_a_node_connects_although_admission_removes_the_ttl_annotation(monkeypatch: pytest.MonkeyPatch) -> None:
    async with running_plane() as plane:
        await plane.create("Node", "a")
        patch = plane.client.patch
        monkeypatch.setattr(plane.client, "patch", lambda kind, name, _changes: patch(kind, name, {}))
        revision = await plane.hello("a", HELLO)
        assert revision == (await plane.client.get(Node, "a")).metadata.revision
