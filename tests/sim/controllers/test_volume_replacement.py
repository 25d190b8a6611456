"""Replacing a PersistentVolume, while its owner changes it, and while the command is killed or interrupted."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from steersman import ApiError
from steersman.types import Node
from steersman_common.notfound import ignoring
from steersman_common.volumes import listing, local
from steersman_common.volumes.lineage import PREDECESSORS
from steersman_common.wellknown import VOLUME_FINALIZER
from steersman_storage.backup.restoring import switching
from steersman_storage.volumes import rehoming, replacement
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.replacement import POLICY
from tests.sim.controllers.volumes import claim, nodes, storage_class

OWN_FINALIZER = "example.com/audit"
# The writes of a replacement, in their order.
CREATE_JOURNAL, UNPROTECT, DELETE_OLD, CREATE_NEW, RELEASE_JOURNAL, DELETE_JOURNAL = WRITES = range(6)


class KilledError(Exception):
    pass


async def kill() -> None:
    raise KilledError


class InterceptedClient:
    """Calls `action` before the write with the given number."""

    def __init__(self, client: Any, write: int, action: Callable[[], Awaitable[Any]]) -> None:
        self._client = client
        self._remaining = write
        self._action = action

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._client, name)
        if name not in ("create", "patch", "delete"):
            return method

        async def write(*arguments: Any, **options: Any) -> Any:
            self._remaining -= 1
            if self._remaining == -1:
                await self._action()
            return await method(*arguments, **options)

        return write


@pytest.fixture
async def volume(world: Any) -> dict[str, Any]:
    """A bound volume on n1, with the reclaim policy Delete."""
    await nodes(world, "n1", "n2")
    metadata = {"name": "data", "annotations": {local.SELECTED_NODE: "n1"}}
    await world.apply(storage_class(), claim() | {"metadata": metadata})
    await world.fixpoint()
    (document,) = await world.client.list(VOLUMES)
    assert document["spec"][POLICY] == "Delete"
    return document


async def replace(world: Any, volume: dict[str, Any], write: int, action: Callable[[], Awaitable[Any]]) -> None:
    client: Any = InterceptedClient(world.client, write, action)
    await rehoming.recreate_on(client, volume, await world.client.get(Node, "n2"), rehoming.Stored(local.IMAGE))


async def kill_before(world: Any, volume: dict[str, Any], write: int) -> None:
    with pytest.raises(KilledError):
        await replace(world, volume, write, kill)


async def change(world: Any, volume: dict[str, Any], finalizers: list[str] | None, policy: str = "") -> None:
    patch = {"metadata": {"finalizers": finalizers}} | ({"spec": {POLICY: policy}} if policy else {})
    await world.client.patch(VOLUMES, volume["metadata"]["name"], patch)


async def resumed(world: Any) -> dict[str, Any]:
    """Resume the replacement, and return the only volume."""
    await replacement.resume(world.client, lambda _volume: True)
    (document,) = await world.client.list(VOLUMES)
    return document


def node_of(volume: dict[str, Any]) -> str:
    return volume["metadata"]["annotations"][local.SELECTED_NODE]


@pytest.mark.parametrize("write", WRITES)
async def test_a_killed_replacement_is_rolled_back_or_completed(world, volume, write):
    await kill_before(world, volume, write)
    await world.fixpoint()
    after = await resumed(world)
    assert (node_of(after), after["spec"][POLICY]) == ("n2" if write > DELETE_OLD else "n1", "Delete")
    assert after["metadata"]["finalizers"] == volume["metadata"]["finalizers"]
    if write <= DELETE_OLD:
        assert after["metadata"]["annotations"] == volume["metadata"]["annotations"]


@pytest.mark.parametrize("finalizers", [None, [VOLUME_FINALIZER], [VOLUME_FINALIZER, local.FINALIZER]])
async def test_an_owners_late_retain_is_not_rolled_back(world, volume, finalizers):
    with pytest.raises(ApiError) as raised:
        await replace(world, volume, UNPROTECT, lambda: change(world, volume, finalizers, "Retain"))
    assert raised.value.reason == "Conflict"
    assert (await resumed(world))["spec"][POLICY] == "Retain"


async def test_the_marker_of_an_abandoned_replacement_causes_no_rollback(world, volume):
    await kill_before(world, volume, DELETE_OLD)
    name = volume["metadata"]["name"]
    await world.client.patch(VOLUMES, local.journal_name(name), {"metadata": {"finalizers": None}})
    await world.client.delete(VOLUMES, local.journal_name(name))
    await change(world, volume, volume["metadata"]["finalizers"], "Delete")
    await kill_before(world, await world.client.get(VOLUMES, name), UNPROTECT)
    await change(world, volume, None, "Retain")
    assert (await resumed(world))["spec"][POLICY] == "Retain"


@pytest.mark.parametrize("finalizers", [[VOLUME_FINALIZER], [VOLUME_FINALIZER, local.FINALIZER], [OWN_FINALIZER]])
async def test_a_rollback_restores_the_policy_and_keeps_new_finalizers(world, volume, finalizers):
    await kill_before(world, volume, DELETE_OLD)
    await change(world, volume, finalizers)
    after = await resumed(world)
    assert after["spec"][POLICY] == "Delete"
    assert sorted(after["metadata"]["finalizers"]) == sorted({*volume["metadata"]["finalizers"], *finalizers})


async def test_a_late_rollback_keeps_what_the_owner_changed_after_another_rollback(world, volume):
    async def roll_back_and_retain() -> None:
        await resumed(world)
        await change(world, volume, [OWN_FINALIZER], "Retain")

    await kill_before(world, volume, DELETE_OLD)
    with ignoring("NotFound"):  # the journal is gone
        await replacement.resume(InterceptedClient(world.client, 0, roll_back_and_retain), lambda _volume: True)
    after = await resumed(world)
    assert (after["spec"][POLICY], after["metadata"]["finalizers"]) == ("Retain", [OWN_FINALIZER])


async def test_a_rollback_is_repeated_after_another_write(world, volume):
    await kill_before(world, volume, DELETE_OLD)
    client = InterceptedClient(world.client, 0, lambda: change(world, volume, [OWN_FINALIZER]))
    await replacement.resume(client, lambda _volume: True)
    (after,) = await world.client.list(VOLUMES)
    assert after["spec"][POLICY] == "Delete"
    assert after["metadata"]["finalizers"] == [*volume["metadata"]["finalizers"], OWN_FINALIZER]


async def test_a_replacement_stops_when_another_command_has_deleted_its_journal(world, volume):
    """Otherwise it would delete the volume, and nothing could bring that back after a kill."""
    with pytest.raises(ApiError) as raised:
        await replace(world, volume, UNPROTECT, lambda: resumed(world))
    assert raised.value.reason == "Conflict"
    assert (await resumed(world))["metadata"]["annotations"] == volume["metadata"]["annotations"]


async def test_a_rollback_that_comes_too_late_completes_the_replacement(world, volume):
    await kill_before(world, volume, DELETE_OLD)
    real_get = world.client.get

    async def get(kind: str, name: str) -> Any:
        await world.client.delete(kind, name)
        return await real_get(kind, name)

    client: Any = InterceptedClient(world.client, len(WRITES), kill)
    client.get = get
    await replacement.resume(client, lambda _volume: True)
    assert [node_of(document) for document in await world.client.list(VOLUMES)] == ["n2"]


async def test_a_volume_that_is_deleted_before_its_rollback_keeps_its_data(world, volume):
    await kill_before(world, volume, DELETE_OLD)
    await change(world, volume, [OWN_FINALIZER])
    await world.client.delete(VOLUMES, volume["metadata"]["name"])
    assert (await resumed(world))["spec"][POLICY] == "Retain"


@pytest.mark.parametrize(("finalizers", "policy"), [(None, "Delete"), ([VOLUME_FINALIZER], "Retain")])
async def test_the_journal_of_an_earlier_release_is_resumed(world, volume, finalizers, policy):
    """Its `steer` set no marker, so the Retain of a volume with a finalizer may be its owner's choice."""
    await kill_before(world, volume, UNPROTECT)
    journal = await world.client.get(VOLUMES, local.journal_name(volume["metadata"]["name"]))
    entry = json.loads(journal["metadata"]["annotations"][local.JOURNAL])
    entry["rollback"]["metadata"].pop("annotations", None)
    patch = {"metadata": {"annotations": {local.JOURNAL: json.dumps(entry)}}}
    await world.client.patch(VOLUMES, journal["metadata"]["name"], patch)
    await change(world, volume, finalizers, "Retain")
    after = await resumed(world)
    assert after["spec"][POLICY] == policy
    assert VOLUME_FINALIZER in after["metadata"]["finalizers"]


@pytest.mark.parametrize("write", WRITES)
async def test_ctrl_c_waits_for_a_replacement(world, volume, write):
    async def interrupt() -> None:
        command.cancel()
        await asyncio.sleep(0)

    command = asyncio.ensure_future(replace(world, volume, write, interrupt))
    with pytest.raises(asyncio.CancelledError):
        await command
    assert [node_of(document) for document in await world.client.list(VOLUMES)] == ["n2"]


@pytest.mark.parametrize("reason", ["Conflict", "ServiceUnavailable"])
async def test_ctrl_c_is_not_lost_in_an_error(world, volume, reason, caplog):
    async def interrupt() -> None:
        command.cancel()
        await asyncio.sleep(0)
        raise ApiError(reason, "the write failed")

    client: Any = InterceptedClient(world.client, UNPROTECT, interrupt)
    target = await world.client.get(Node, "n2")
    command = asyncio.ensure_future(switching.leave_lost_node(client, volume, target, rehoming.Stored(local.IMAGE)))
    with pytest.raises(asyncio.CancelledError):
        await command
    assert [node_of(document) for document in await world.client.list(VOLUMES)] == ["n1"]
    assert ("the write failed" in caplog.text) == (reason != "Conflict")


async def test_a_recovery_does_not_revive_a_volume_that_was_deleted_meanwhile(world, volume):
    await world.client.delete(VOLUMES, volume["metadata"]["name"])
    with pytest.raises(VolumeError, match="was deleted meanwhile"):
        await switching.leave_lost_node(
            world.client, volume, await world.client.get(Node, "n2"), rehoming.Stored(local.IMAGE)
        )
    assert [node_of(document) for document in await world.client.list(VOLUMES)] == ["n1"]


async def test_a_move_says_that_it_cancels_the_deletion_of_a_bound_volume(world, volume):
    await world.client.delete(VOLUMES, volume["metadata"]["name"])
    await world.fixpoint()
    (listed,) = listing.compare(await world.client.list(VOLUMES), await world.client.list("nodes"), {})
    progress = Mock()
    async with rehoming.mounts_blocked(world.client, listed, "n2"):
        await rehoming.rehome(
            world.client, listed, await world.client.get(Node, "n2"), rehoming.Stored(local.IMAGE), progress
        )
    await world.fixpoint()
    assert (await world.client.get(CLAIMS, "data", "default"))["status"]["phase"] == "Bound"
    assert f"steer delete pv {listed.name}" in progress.warn.call_args.args[0]


async def test_the_cancelled_deletion_is_named_before_the_volume_is_replaced(world, volume):
    await world.client.delete(VOLUMES, volume["metadata"]["name"])
    (listed,) = listing.compare(await world.client.list(VOLUMES), await world.client.list("nodes"), {})
    target = await world.client.get(Node, "n2")
    client: Any = InterceptedClient(world.client, DELETE_OLD, kill)
    progress = Mock()
    with pytest.raises(KilledError):
        async with rehoming.mounts_blocked(world.client, listed, "n2"):
            await rehoming.rehome(client, listed, target, rehoming.Stored(local.IMAGE), progress)
    assert "cancels its deletion" in progress.warn.call_args.args[0]


async def test_resuming_an_older_journal_leaves_a_newer_replacement_its_rollback(world, volume):
    await kill_before(world, volume, UNPROTECT)
    outdated_list = await world.client.list(VOLUMES)
    await kill_before(world, await resumed(world), DELETE_OLD)
    late_client = Mock(wraps=world.client, list=AsyncMock(return_value=outdated_list))
    with pytest.raises(ApiError):  # its journal is gone
        await replacement.resume(late_client, lambda _volume: True)
    assert (await resumed(world))["spec"][POLICY] == "Delete"


async def test_a_volume_records_the_volumes_that_it_has_replaced(world, volume):
    uids = []
    for node in ("n2", "n1"):
        uids.append(volume["metadata"]["uid"])
        await rehoming.recreate_on(world.client, volume, await world.client.get(Node, node), rehoming.Promote("e1"))
        await world.fixpoint()
        volume = await resumed(world)
    assert volume["metadata"]["annotations"][PREDECESSORS].split() == uids
