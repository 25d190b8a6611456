from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, call

import msgspec

from steersman.v1 import node_pb2
from steersman_net.encryption.keeper import EncryptionStatus
from steersman_net.view import Protection
from steersman_node.network.addresses import AddressBook
from steersman_node.network.networking import ROTATION_STEP_S, Networking, network_record
from steersman_node.pods.checkpoint import Checkpoint, NetworkRecord
from steersman_node.pods.host import ClusterFacts
from steersman_node.state.assignments import Assignments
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


def test_added_pod_ranges_follow_the_leader() -> None:
    record = network_record(node_pb2.Welcome(cluster_cidrs=["10.244.0.0/16", "10.245.0.0/16"]), None)
    assert record.added_cidrs == ("10.245.0.0/16",)
    assert network_record(node_pb2.Welcome(cluster_cidrs=["10.244.0.0/16"]), record).added_cidrs == ()


async def test_the_saved_protection_is_set_before_the_network_starts(tmp_path: Path) -> None:
    time, network, protection = ManualTime(), AsyncMock(), Protection(("192.0.2.0/24",), encrypt=True)
    previous = networking(tmp_path, AsyncMock(), time)
    await previous.set_ranges(msgspec.structs.replace(FACTS, protection=protection))
    await previous._checkpoint.flush()
    await networking(tmp_path, network, time).restore()
    assert network.mock_calls[:3] == [call.protect(protection), call.set_ranges((), None), call.start(FACTS.pod_cidr)]


async def test_rotated_keys_are_picked_up_for_the_nodes_status(tmp_path: Path) -> None:
    time, network = ManualTime(), AsyncMock()
    here = networking(tmp_path, network, time)
    protecting = asyncio.create_task(here.keep_protected())
    await here.set_ranges(msgspec.structs.replace(FACTS, protection=Protection(encrypt=True)))
    await settle()
    network.protect.return_value = rotated = EncryptionStatus("WireGuard", "key generation 1")
    await time.advance(ROTATION_STEP_S)
    await settle()
    assert here.encryption == rotated
    protecting.cancel()
