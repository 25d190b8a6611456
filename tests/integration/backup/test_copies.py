"""Live copies and deleted data in a real repository: listing them, pruning around them, and choosing among them."""

from __future__ import annotations

import datetime as dt
import json
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from steersman.errors import ApiError
from steersman_common.backups.retention import Retention
from steersman_common.backups.savedcopies import Holder
from steersman_common.gate.pruning import Facts, Prune
from steersman_common.volumes import local
from steersman_common.volumes.lineage import LINEAGE
from steersman_storage.backup.contents import catalog, listing
from steersman_storage.backup.contents.choice import choose
from steersman_storage.backup.contents.savedcopies import History, lineage_tag
from steersman_storage.backup.pruning import erasure, pruning
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.backup.restoring.sources import Sources
from tests.integration.backup.manifests import NOW, OBJECTS, PROGRESS, manifest_of
from tests.integration.backup.twovolumes import steer_backup
from tests.unit.storage.backup.documents import volume

NO_VOLUMES = Mock(get=AsyncMock(side_effect=ApiError("NotFound", "no such volume")))


def save(
    restic: Restic,
    number: int,
    name: str = "data",
    *,
    live: bool = False,
    accepted: bool = False,
    live_claim: str = "",
    trash: str = "",
    lineage: str = "",
) -> str:
    """Save the claim shop/data, whose volume and data ID are `name`. By default, it descends from all earlier copies.

    A given `lineage` is only in the manifest, as version 0.7.0 stored it. `live_claim` adds a claim with a live copy.
    """
    manifest, document = manifest_of(number), volume(name)
    manifest.cluster_uid, document["spec"]["claimRef"]["name"] = "first", "data"
    tags = ["claim=shop/data", f"data={name}"]
    if not lineage:
        lineage = " ".join(f"{name}{earlier + 1}" for earlier in range(number))
        tags.append(lineage_tag(lineage))
    with catalog.writing(restic, manifest, f"{name}.tar", PROGRESS, *tags) as writer:
        writer.write(b"rows")
    manifest.volumes = [catalog.SavedVolume(name, "shop/data", "a", writer.part, "no space" * live, lineage, accepted)]
    if live_claim:
        with catalog.writing(restic, manifest, f"{live_claim}.tar", PROGRESS, f"claim=shop/{live_claim}") as writer:
            writer.write(b"files")
        manifest.volumes.append(catalog.SavedVolume(live_claim, f"shop/{live_claim}", "", writer.part, "shared"))
    manifest.trash = [catalog.TrashedData(trash, "shop/data", trash)] if trash else []
    files = {catalog.OBJECTS: msgspec.json.encode([*json.loads(OBJECTS), document])}
    catalog.finish(restic, manifest, files, PROGRESS, lacks_only_volumes=manifest.is_partial)
    return manifest.id


def tag_as(version: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Tag new backups as a version did."""
    if version != "this version":
        monkeypatch.setattr(catalog.Manifest, "is_partial", False)
    if version == "0.6.0":
        monkeypatch.setattr(catalog, "MAX_LIVE_TAGS", -1)


def prune(restic: Restic, days: float = 0) -> tuple[list[str], str]:
    warnings: list[str] = []
    now = NOW + dt.timedelta(days=days)
    return pruning.prune(replace(restic, warn=warnings.append), Retention(1), now, dry_run=False, current={}), "".join(
        warnings
    )


@pytest.mark.sample(1)
@pytest.mark.parametrize("version", ["this version", "0.9.0", "0.6.0"])
def test_a_backup_with_a_live_copy_is_partial_and_never_displaces_a_complete_one(
    restic: Restic, monkeypatch: pytest.MonkeyPatch, version: str
) -> None:
    tag_as(version, monkeypatch)
    good, torn, _ = save(restic, 1), save(restic, 2, live=True), save(restic, 3, live=True)
    assert prune(restic)[0] == [torn]
    history = History.read(restic).of_cluster("first")
    assert [listing.as_row(entry, None)[3] for entry in history.entries] == ["Complete", "Partial"]
    data = listing.as_data(history.entries[1], None)
    assert (data["status"], data["consistent"], data["liveCopies"][0]["claim"]) == ("Partial", False, "shop/data")
    assert choose(history.copies, Holder("shop/data", "data")).copy.backup == good


@pytest.mark.release
def test_the_last_complete_backup_stays_although_each_of_its_copies_has_a_successor(restic: Restic) -> None:
    save(restic, 1)
    save(restic, 2, live_claim="uploads")
    assert prune(restic) == ([], "")


@pytest.mark.release
@pytest.mark.parametrize("version", ["this version", "0.9.0"])
def test_a_cluster_with_only_partial_backups_keeps_the_newest(
    restic: Restic, monkeypatch: pytest.MonkeyPatch, version: str
) -> None:
    with monkeypatch.context() as patch:
        tag_as(version, patch)
        first, second, _ = (save(restic, number, live=True) for number in (1, 2, 3))
    assert steer_backup(restic, "verify", first).exit_code == 1
    assert prune(restic)[0] == [first, second]


@pytest.mark.release
def test_an_accepted_live_copy_leaves_its_backup_complete(restic: Restic) -> None:
    first, _ = save(restic, 1, live=True, accepted=True), save(restic, 2, live=True, accepted=True)
    assert [entry.summary.status for entry in History.read(restic).entries] == ["Complete", "Complete"]
    assert prune(restic)[0] == [first]


@pytest.mark.release
async def test_a_restore_uses_a_live_copy_only_if_its_backup_is_named(restic: Restic) -> None:
    good, torn = save(restic, 1), save(restic, 2, live=True)

    async def source(name: str, *, overwrite: bool = False) -> tuple[str, str]:
        warnings: list[str] = []
        backup = catalog.open_backup(restic, name)
        sources = Sources(NO_VOLUMES, backup, Mock(warn=warnings.append), RestoreOptions(overwrite=overwrite))
        found = await sources.of_volume("data", "claim shop/data")
        return found.backup.manifest.id, "".join(warnings)

    for name, used, other in (("latest", good, torn), (torn, torn, good)):
        backup, warnings = await source(name)
        assert backup == used
        assert f"steer backup restore {other} " in warnings
    with pytest.raises(BackupError, match=f"{good}.* consistent copy, or {torn}"):
        await source("latest", overwrite=True)


@pytest.mark.release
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


@pytest.mark.release
def test_the_backup_before_an_overwrite_outlasts_the_count(restic: Restic) -> None:
    first, safety = save(restic, 1, lineage="a"), save(restic, 2, lineage="a b")
    save(restic, 3, lineage="a c")
    deleted, warnings = prune(restic)
    assert deleted == [first]
    assert f"backup {safety} is kept" in warnings


async def test_a_restore_passes_over_a_damaged_copy_unless_its_backup_is_named(restic: Restic) -> None:
    good, damaged = save(restic, 1), save(restic, 2)

    async def restore(name: str) -> str:
        sources = Sources(NO_VOLUMES, catalog.open_backup(restic, name), Mock(), RestoreOptions())

        async def attempt() -> str:
            source = await sources.of_volume("data", "claim shop/data")
            if source.backup.manifest.id == damaged:
                raise catalog.DamagedError(damaged, source.saved.part.file, "a bad bit")
            return source.backup.manifest.id

        return await sources.passing_over_damage(attempt)

    assert await restore("latest") == good
    assert [entry.summary.status for entry in History.read(restic).entries] == ["Complete", "Damaged"]
    with pytest.raises(BackupError, match=f"steer backup restore {good} "):
        await restore(damaged)


@pytest.mark.release
@pytest.mark.parametrize("problem", [local.DATA_MISSING, ""], ids=["first run", "repeated"])
async def test_a_lost_volume_is_not_restored_from_the_latest_backup_of_a_rehearsal(
    restic: Restic, problem: str
) -> None:
    own, rehearsal = save(restic, 1, lineage="a"), save(restic, 2, lineage="a b")
    lost = volume("data")
    lost["metadata"]["annotations"] |= {LINEAGE: "a", local.PROBLEM: problem}
    client = Mock(get=AsyncMock(return_value=lost), list=AsyncMock(return_value=Mock(items=[])))
    for name, expected in (("latest", own), (rehearsal, rehearsal)):
        sources = Sources(client, catalog.open_backup(restic, name), Mock(), RestoreOptions())
        source = await sources.of_volume("data", "claim shop/data")
        assert source.backup.manifest.id == expected


def test_the_erasure_asks_the_gate_itself(restic: Restic) -> None:
    only = save(restic, 1)
    history = History.read(restic)
    with pytest.raises(BackupError, match="must be kept"):
        erasure.erase(restic, history.snapshots, [Prune(only, Facts(history.copies, None, {}, {}), 0, 0)], NOW)
    assert restic.snapshots(catalog.TAG) == history.snapshots
