"""Live copies and deleted data in a real repository: listing them, pruning around them, and choosing among them."""

from __future__ import annotations

import datetime as dt
import json
from dataclasses import replace
from unittest.mock import Mock

import msgspec
import pytest

from steersman_cli.backup import catalog, erasure, listing, pruning
from steersman_cli.backup.choice import choose
from steersman_cli.backup.claims import VolumeRestorer
from steersman_cli.backup.history import History
from steersman_cli.backup.restic import BackupError, Restic
from steersman_cli.backup.sources import Sources
from steersman_common.backups.savedcopies import Holder
from steersman_common.gate.pruning import Facts, Prune
from tests.integration.backup.manifests import NOW, OBJECTS, PROGRESS, manifest_of
from tests.unit.cli.backup.documents import volume


def save(restic: Restic, number: int, name: str = "data", *, live: bool = False, trash: str = "") -> str:
    """Save the claim shop/data, whose volume and data ID are `name`."""
    manifest, document = manifest_of(number), volume(name)
    manifest.cluster_uid, document["spec"]["claimRef"]["name"] = "first", "data"
    with catalog.writing(restic, manifest, f"{name}.tar", PROGRESS, "claim=shop/data", f"data={name}") as writer:
        writer.write(b"rows")
    manifest.volumes = [catalog.SavedVolume(name, "shop/data", "a", writer.part, "no space" * live)]
    manifest.trash = [catalog.TrashedData(trash, "shop/data", trash)] if trash else []
    catalog.finish(restic, manifest, {catalog.OBJECTS: msgspec.json.encode([*json.loads(OBJECTS), document])}, PROGRESS)
    return manifest.id


def prune(restic: Restic, days: float = 0) -> tuple[list[str], str]:
    warnings: list[str] = []
    now = NOW + dt.timedelta(days=days)
    return pruning.prune(replace(restic, warn=warnings.append), 1, now, dry_run=False, current={}), "".join(warnings)


@pytest.mark.parametrize("max_tags", [catalog.MAX_LIVE_TAGS, -1], ids=["with tags", "as 0.6.0 made them"])
def test_a_live_copy_is_listed_and_counts_but_never_displaces_the_consistent_one(
    restic: Restic, monkeypatch: pytest.MonkeyPatch, max_tags: int
) -> None:
    monkeypatch.setattr(catalog, "MAX_LIVE_TAGS", max_tags)
    good, torn, _ = save(restic, 1), save(restic, 2, live=True), save(restic, 3, live=True)
    assert prune(restic)[0] == [torn]
    history = History.read(restic).of_cluster("first")
    assert [listing.as_row(entry)[3] for entry in history.entries] == ["Complete", "Live"]
    data = listing.as_data(history.entries[1])
    assert (data["status"], data["consistent"], data["liveCopies"][0]["claim"]) == ("Complete", False, "shop/data")
    assert choose(history.copies, Holder("shop/data", "data")).copy.backup == good


async def test_a_restore_uses_a_live_copy_only_if_its_backup_is_named(restic: Restic) -> None:
    good, torn = save(restic, 1), save(restic, 2, live=True)

    async def source(name: str, *, overwrite: bool = False) -> tuple[str, str]:
        warnings: list[str] = []
        backup = catalog.open_backup(restic, name)
        sources = Sources(VolumeRestorer(Mock(), backup, Mock(warn=warnings.append), overwrite=overwrite))
        volumes, _ = await sources.of_volume("data", "claim shop/data")
        return volumes.backup.manifest.id, "".join(warnings)

    for name, used, other in (("latest", good, torn), (torn, torn, good)):
        backup, warnings = await source(name)
        assert backup == used
        assert f"steer backup restore {other} " in warnings
    with pytest.raises(BackupError, match=f"{good}.* consistent copy, or {torn}"):
        await source("latest", overwrite=True)


def test_the_period_of_deleted_data_starts_after_the_trash_and_outlasts_a_clock_jump(restic: Restic) -> None:
    old, second = save(restic, 1), save(restic, 2, "empty", trash="data")
    assert "in the trash" in prune(restic, 100)[1]
    save(restic, 3, "empty")
    deleted, warnings = prune(restic, 100)
    assert (deleted, "30d remain" in warnings) == ([second], True)
    for days, remaining in ((9000, "23d"), (9007, "16d"), (9014, "9d"), (9021, "2d")):
        assert f"{remaining} remain" in prune(restic, days)[1]
    deleted, warnings = prune(restic, 9023)
    assert (deleted, "last copy of deleted data of claim shop/data" in warnings) == ([old], True)


def test_the_erasure_asks_the_gate_itself(restic: Restic) -> None:
    only = save(restic, 1)
    history = History.read(restic)
    with pytest.raises(BackupError, match="must be kept"):
        erasure.erase(restic, history.snapshots, [Prune(only, Facts(history.copies))])
    assert restic.snapshots(catalog.TAG) == history.snapshots
