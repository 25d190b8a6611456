"""What backups and moves say about wrong names, interruptions and failed uploads."""

from __future__ import annotations

import gc
import io
import sys
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from steersman_cli import main
from steersman_cli.commands.admin import backup, volume
from steersman_common.clusterimages import transfer
from steersman_common.images.reference import parse
from steersman_common.volumes.listing import Listing
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.savedcopies import Entry, History
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import restore
from steersman_storage.backup.restoring.restore import Restorer
from steersman_storage.backup.restoring.restoreplan import RestoreOptions


def restorer(monkeypatch: pytest.MonkeyPatch, *times: str) -> Restorer:
    """Restores from a backup of 2026-01-02. The repository has backups at `times`, which are also their IDs."""
    saved = catalog.SavedVolume("v", "shop/data", "node-1", Mock(sha256="0"))
    backup = Mock()
    monkeypatch.setattr(restore, "visible_listing", AsyncMock(return_value=Listing([], {})))
    monkeypatch.setattr(restore.datacheck, "claim_and_volume", AsyncMock(return_value=(None, None)))
    monkeypatch.setattr(restore, "newer_data", Mock(return_value=[]))
    backup.manifest = catalog.Manifest("2026-01-02", "prod", "2026-01-02", "0", volumes=[saved])
    backup.objects = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}]
    entries = [Entry(catalog.Summary(time, "prod", time, catalog.COMPLETE, 1, 1, ""), []) for time in times]
    monkeypatch.setattr(History, "read", lambda restic: History(restic, [], entries))
    return Restorer(Mock(), Mock(), backup, Mock(), RestoreOptions())


async def test_a_wrong_name_lists_the_contents_and_only_backups_that_exist(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(BackupError, match=r"Claims in this backup: shop/data$"):
        await restorer(monkeypatch, "2026-01-02").claim("default", "data", "")
    with pytest.raises(BackupError, match=r"Namespaces in this backup: shop$"):
        await restorer(monkeypatch, "2026-01-02", "2026-01-03").namespace("shpo", "")
    with pytest.raises(BackupError, match="choose an older one"):
        await restorer(monkeypatch, "2026-01-01", "2026-01-02").namespace("shpo", "")


@pytest.mark.parametrize("words", ["-n shop --into Shop_Copy", "-n shop --into a.b", "--claim data --into Shop/data"])
def test_an_invalid_new_name_is_one_error(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["backup", "restore", *words.split()]) == 1
    assert capsys.readouterr().err.count("is not a valid name") == 1


@pytest.mark.parametrize(
    "words", ["backup create", "backup restore --claim a --into b/c.d", "backup prune --keep 1", "volume move data"]
)
def test_ctrl_c_says_what_to_do(
    words: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(backup.Session, "registry_config", Mock())
    monkeypatch.setattr(backup, "open_repository", Mock(side_effect=KeyboardInterrupt))
    monkeypatch.setattr(volume.Session, "run", Mock(side_effect=KeyboardInterrupt))
    assert main.run(words.split()) == 130
    assert "Run the command again" in capsys.readouterr().err


def test_a_failed_image_archive_is_not_written_to_after_its_stream_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    ignored: list[Any] = []
    monkeypatch.setattr(sys, "unraisablehook", ignored.append)
    monkeypatch.setattr(transfer.stored, "stored_manifests", Mock(side_effect=BrokenPipeError))
    with pytest.raises(BrokenPipeError), io.BytesIO() as out:
        transfer.save(Mock(), [parse("web:1")], out, Mock())
    gc.collect()
    assert not ignored
