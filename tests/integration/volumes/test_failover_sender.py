"""The volume's node serves only its failover copy's node, says when the copy is behind, and puts the application first."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from unittest.mock import Mock
from urllib.parse import urlencode

import msgspec
import pytest

from steersman.clock import ManualClock
from steersman_common.process.cancellation import cancel_all
from steersman_common.transport.httpserver import Response
from steersman_common.volumes import failover, local
from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.copying import freezing
from steersman_node.volumes.diskimages import btrfs
from steersman_node.volumes.failover import copies, protocol, sender
from steersman_node.volumes.failover.sender import Sender
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.records.lineage import Stage
from tests.integration.volumes.conftest import MIB, Disk
from tests.integration.volumes.failoverhosts import NAME, TIME, Side, needs_btrfs
from tests.integration.volumes.transfers import room_without_trash
from tests.support.patience import until

pytestmark = needs_btrfs


class Node:
    def __init__(self, disk: Disk) -> None:
        self.side, self.clock = Side(disk.folder, "a"), ManualClock()
        self.volume = self.side.volume(annotations={local.SELECTED_NODE: "a", failover.NODE: "b"})
        (self.side.mount() / "rows").write_bytes(os.urandom(8 * MIB))
        self.sender = Sender(
            "a", {NAME: self.volume}, self.side.notes, lambda _: Stage.NONE, Mock(), self.clock, self.sleep
        )

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds / 20)

    async def ask(self, node: str = "b", **query: object) -> Response:
        return await self.sender.serve(node, urlencode({"volume": NAME, "uid": "first", **query}))

    def snapshots(self) -> set[str]:
        with layouts.BtrfsImage(provisioned.path_of(self.volume)).all_subvolumes() as top:
            return btrfs.subvolumes(top) - {btrfs.DATA}

    @property
    def problem(self) -> str:
        return self.sender.problem(self.volume)


@pytest.mark.parametrize(
    ("asking", "query"), [("c", {}), ("", {}), ("b", {"uid": "earlier"}), ("b", {"volume": "other"})]
)
async def test_other_requests_are_refused(disk: Disk, asking: str, query: dict[str, str]) -> None:
    node = Node(disk)
    assert (await node.ask(asking, **query)).status == 403
    assert not node.snapshots()


async def test_a_copy_is_behind_after_a_minute_with_its_reason(disk: Disk) -> None:
    node = Node(disk)
    assert (await node.ask()).status == protocol.STREAM
    assert "The first one is being made" in node.problem
    with layouts.BtrfsImage(provisioned.path_of(node.volume)).all_subvolumes() as top:
        copy = {"epoch": btrfs.read_history(top).epoch, "number": 1, "time": TIME}
    await node.ask(**copy, age_s=5, only_reports=True)
    node.clock.advance(55)
    assert not node.problem
    await node.ask(**copy, age_s=61, problem="b: its disk fails", only_reports=True)
    assert f"is from {TIME}, more than a minute ago. b: its disk fails" in node.problem
    node.clock.advance(61)
    assert "b is off, or cannot reach" in node.problem
    assert (await node.ask(**copy, age_s=122)).status == protocol.NOTHING
    assert not node.problem


async def test_the_problem_of_a_node_with_an_earlier_epoch_is_reported(disk: Disk) -> None:
    node = Node(disk)
    await node.ask(epoch="earlier", number=1, time=TIME, problem="b: its disk fails", only_reports=True)
    assert "is confirmed yet. b: its disk fails" in node.problem


async def test_a_path_that_btrfs_cannot_send_is_named_and_its_deletion_gets_through(disk: Disk, monkeypatch) -> None:
    """Renaming a directory takes its files beyond the limit unnoticed, and no stream of changes can then delete them."""
    monkeypatch.setattr(sender, "WHOLE_EVERY", 2)
    node, keeper = Node(disk), Side(disk.folder, "b")
    copies.make_room(keeper.volume(), keeper.notes, room_without_trash())

    async def is_copied(script: str = "") -> bool:
        run("sh", "-ec", f"cd {node.side.path}; {script}")
        record = copies.read(keeper.path)
        response = await node.ask(**{"epoch": record.copy.epoch, "number": record.copy.number} if record else {})
        offer = msgspec.json.decode(response.headers[0].partition(": ")[2], type=protocol.Offer)
        with suppress(OSError):
            copies.receive(keeper.volume(), offer, TIME, [chunk async for chunk in response.stream.chunks])
        return copies.read(keeper.path) != record

    nest = f"for _ in $(seq 10); do mkdir up; mv deep up/{'d' * 250}; mv up deep; done"
    assert await is_copied(f"mkdir deep; {nest}")
    assert await is_copied(nest)
    assert not await is_copied("rm -r deep")
    copy = {"epoch": copies.read(keeper.path).copy.epoch, "number": 2, "age_s": 61}
    await node.ask(**copy, only_reports=True, problem="b: its disk is full")
    assert "a path of more than 4095 bytes" in node.problem
    assert "its disk is full" in node.problem
    await node.ask(**copy)  # the other node drops this whole snapshot
    assert [await is_copied() for _ in range(3)] == [False, False, True]


async def test_a_stalled_stream_gives_its_space_to_the_application(disk: Disk) -> None:
    node = Node(disk)
    chunks = (await node.ask()).stream.chunks
    assert await anext(chunks)
    watching = asyncio.create_task(node.sender.run())
    try:
        with (node.side.path / "rows").open("wb") as file:
            file.write(os.urandom(90 * MIB))
            os.fsync(file.fileno())
        await until(lambda: not node.snapshots(), "the deletion of the snapshot")
    finally:
        await cancel_all(watching)
        await chunks.aclose()
    assert "no room for a snapshot" in node.problem


async def test_a_volume_that_is_frozen_for_a_clone_answers_so_that_it_does_not_count_as_stalled(disk: Disk) -> None:
    node = Node(disk)
    with provisioned.volume_lock(node.volume), freezing.frozen([node.side.path], node.side.notes):
        assert (await node.ask()).status == 503
    assert "being cloned" in node.problem


async def test_another_nodes_lack_of_room_is_reported_until_this_node_has_a_copy(disk: Disk) -> None:
    node = Node(disk)
    problem = failover.unconfirmed_message("b", f"c {failover.NO_ROOM}: its disk is full")
    node.volume.metadata.annotations[failover.PROBLEM] = problem
    await node.ask(only_reports=True)
    assert node.problem == problem
