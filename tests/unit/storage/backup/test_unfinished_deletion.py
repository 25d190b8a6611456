"""An interrupted `steer volume delete` or `move` leaves a PersistentVolume for an orphan. Backups treat it as an orphan."""

from __future__ import annotations

from typing import Any
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from steersman_common.volumes.data import deletion_claim
from steersman_storage.backup.contents.catalog import Manifest, SavedVolume
from steersman_storage.backup.contents.selection import select_volumes
from steersman_storage.backup.restoring.restore import Outcome, Restorer
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from tests.unit.storage.backup.documents import node, volume

CLAIM = f"kube-system/{deletion_claim('old')}"


def being_erased(on: str = "a") -> dict[str, Any]:
    document = volume("old", on) | {"status": {"phase": "Available"}}
    document["spec"]["claimRef"] = dict(zip(("namespace", "name"), CLAIM.split("/"), strict=True))
    return document


@pytest.mark.parametrize("on", ["a", "not-ready", "gone"])
def test_a_backup_names_it_as_skipped_and_stays_complete(on: str) -> None:
    selection = select_volumes([node("a"), node("not-ready", "Unknown"), being_erased(on)])
    assert (selection.groups, selection.failed) == ([], [])
    assert [entry.what for entry in selection.skipped] == ["volume old"]


async def restore_all(saved_claim: str, current: list[dict[str, Any]]) -> tuple[Outcome, AsyncMock]:
    """Restore a backup that has the volume `old`. Returns the outcome, and the mock that writes volumes."""
    manifest = Manifest("id", "cluster", "time", "version", volumes=[SavedVolume("old", saved_claim, "a", Mock())])
    objects = {"persistentvolumes": current, "nodes": [node("a")]}
    client = AsyncMock(over=Mock())
    client.list.side_effect = lambda kind, *_: MagicMock(items=objects.get(kind, []))
    saved = being_erased() if saved_claim == CLAIM else volume("old")
    backup = Mock(manifest=manifest, objects=[], document_of=lambda _saved: saved)
    restorer = Restorer(client, Mock(), backup, Mock(), RestoreOptions())
    restorer._claims = AsyncMock()
    restorer._warn_of_newer_data, restorer._restore_images = AsyncMock(), Mock()
    return await restorer.everything(), restorer._claims.into_volume


@pytest.mark.parametrize("current", [[being_erased()], [being_erased("gone")], []], ids=["left", "lost", "finished"])
async def test_a_restore_ignores_it_in_the_backup_of_an_earlier_version(current: list[dict[str, Any]]) -> None:
    outcome, into_volume = await restore_all(CLAIM, current)
    assert (outcome.restored, outcome.failed, into_volume.call_count) == ([], [], 0)


async def test_the_data_of_a_real_claim_is_not_restored_into_it() -> None:
    outcome, into_volume = await restore_all("shop/data", [being_erased()])
    assert not into_volume.called
    assert [failure.what for failure in outcome.failed] == ["claim shop/data"]
