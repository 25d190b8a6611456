"""A node can erase only its own trashed volumes, and only as it has seen them."""

from __future__ import annotations

import asyncio

import pytest

from steersman.types import Node
from steersman.types.storage import PersistentVolume
from steersman.v1.node_pb2 import TrashErasure
from steersman_common.volumes.builder import Settings, build_volume, request_of
from steersman_common.volumes.trash import TrashedVolume
from steersman_control.controllers.storage.trash import Disposal, _trashed_volume
from tests.sim.controllers.volumes import claim
from tests.unit.control.sessions.plane import running_plane

UID = "00000000-0000-4000-8000-000000000001"


@pytest.mark.parametrize(("node", "lag", "erased"), [("node-1", 0, True), ("node-2", 0, False), ("node-1", 1, False)])
async def test_a_request_to_erase_needs_the_volumes_node_and_its_revision(node: str, lag: int, erased: bool) -> None:
    owner = claim() | {"metadata": {"name": "data", "namespace": "default", "uid": UID}}
    document = build_volume(
        f"pvc-{UID}", request_of(owner), Settings(), Node.from_dict({"metadata": {"name": "node-1"}})
    )
    document["metadata"]["uid"] = UID
    volume = PersistentVolume.from_dict(document)
    async with running_plane() as plane:
        plane.tasks.append(asyncio.create_task(plane.writer.local_volumes.run()))
        stored = await plane.client.create(_trashed_volume(volume, Disposal(document, 3600, None), plane.clock.now()))
        await plane.caught_up()
        revision = int(stored["metadata"]["resourceVersion"]) - lag
        plane.writer.local_volumes.submit_erasure(node, TrashErasure(name=volume.name, revision=revision))
        await plane.caught_up()
        assert (await plane.client.get(TrashedVolume, volume.name)).deleting == erased
