from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

from node.network.addresses import AddressBook
from node.network.networking import Networking
from node.pods.checkpoint import Checkpoint, NetworkRecord
from node.pods.host import ClusterFacts
from node.state.assignments import Assignments
from tests.unit.node.conftest import ManualTime, settle


def networking(tmp_path: Path, network: Any, time: ManualTime) -> Networking:
    return Networking(
        lambda _facts: network, ClusterFacts(), AddressBook(), Assignments(), Checkpoint(tmp_path), Mock(), time.sleep
    )


FACTS = NetworkRecord("10.244.1.0/24", "10.244.0.0/16", "10.96.0.0/16", "10.96.0.10", "cluster.local")


async def test_a_network_that_could_not_be_set_up_is_tried_again(tmp_path: Path) -> None:
    time, network = ManualTime(), AsyncMock()
    network.start.side_effect = [OSError("the address is taken"), OSError("the address is taken"), None]
    here = networking(tmp_path, network, time)
    retrying = asyncio.create_task(here.retry_setup())
    await here.set_ranges(FACTS)
    assert here.problem == "the address is taken"
    await time.advance(3)
    await settle()
    assert (here.problem, network.start.await_count) == ("", 3)
    retrying.cancel()


async def test_a_caller_waits_until_earlier_changes_are_applied(tmp_path: Path) -> None:
    time, network, done = ManualTime(), AsyncMock(), asyncio.Event()

    async def sync(_view: Any) -> None:
        await done.wait()

    network.sync.side_effect = sync
    here = networking(tmp_path, network, time)
    await here.set_ranges(FACTS)
    await here.wait_until_synced()  # no change has arrived yet
    running = asyncio.create_task(here.run())
    here.outdated()
    waiting = asyncio.create_task(here.wait_until_synced())
    await settle()
    assert not waiting.done()
    done.set()
    await settle()
    assert waiting.done()
    running.cancel()


async def test_nobody_waits_for_a_network_that_cannot_follow(tmp_path: Path) -> None:
    time, network = ManualTime(), AsyncMock()
    network.sync.side_effect = OSError("nftables refused the rules")
    here = networking(tmp_path, network, time)
    await here.set_ranges(FACTS)
    running = asyncio.create_task(here.run())
    here.outdated()
    waiting = asyncio.create_task(here.wait_until_synced())
    await settle()
    assert waiting.done()
    running.cancel()
