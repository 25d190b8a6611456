"""An agent reads a directory in place for backups, and changes nothing in it or beside it."""

from __future__ import annotations

import os
import random
import stat
from pathlib import Path
from unittest.mock import Mock

import pytest

from node.host.commands import run
from node.state.persistentvolumes import PersistentVolume
from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.types import Node
from steersman_common.volumes import inplace
from steersman_storage.backup.repository.restic import Restic
from tests.integration.backup.layered import Volume, change, describe
from tests.integration.volumes.transfers import Start, TransferHost

CLAIM = {
    "metadata": {"name": "data-1", "namespace": "shop"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
}


def assigned(host: TransferHost, path: Path) -> Document:
    document = inplace.build_volume(CLAIM, Node.from_dict({"metadata": {"name": "node-1"}}), str(path))
    document["metadata"]["uid"] = "u"
    host.assignments.volumes[document["metadata"]["name"]] = PersistentVolume.from_dict(document)
    return document


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A user's disk. Its link `data` has neighbours that are named like a volume's image and description."""
    (project := tmp_path / "project").mkdir()
    run("truncate", "--size=32M", str(tmp_path / "disk"))
    run("mkfs.ext4", "-q", str(tmp_path / "disk"))
    run("mount", "-o", "loop", str(tmp_path / "disk"), str(project))
    (project / "files").mkdir()
    (project / "data").symlink_to("files")
    (project / "files.img").write_text("mine")
    (project / ".files.json").write_text('{"mine": true}')
    return project


@pytest.fixture
def volume(host: TransferHost, restic: Restic, project: Path) -> Volume:
    volume = Volume(host, restic, watched=True)
    volume.document = assigned(host, project / "data")
    volume.name, volume.path = volume.document["metadata"]["name"], project / "files"
    return volume


def change_times(directory: Path) -> str:
    return run("find", str(directory), "-printf", r"%i %C@\n")


async def test_backups_have_the_files_and_change_nothing(volume: Volume, project: Path) -> None:
    rng = random.Random(0)
    volume.shell("head -c 1000000 /dev/urandom >photo; mkdir changing")
    os.mknod(volume.path / "socket", stat.S_IFSOCK)
    for number in range(2):
        for _ in range(10):
            change(volume.path / "changing", rng)
        volume.settle()
        before = change_times(project)
        backup_id = await volume.back_up_and_record()
        assert change_times(project) == before
        assert not volume.plain_reason
        assert (volume.sent > 1_000_000) == (number == 0), "the second backup is incremental"
    await volume.assert_restores(backup_id)


async def test_room_for_the_copy_is_that_of_the_agents_disk(
    volume: Volume, project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    volume.shell("for n in $(seq 12); do head -c 100000 /dev/urandom >$n; done")
    volume.settle()
    volume.uses_steps = True
    spare = Mock(return_value=volume.host.room.spare(project)._replace(size=500_000))
    monkeypatch.setattr(volume.host.room, "spare", spare)
    before = change_times(project)
    backup_id = await volume.back_up_and_record()
    assert (volume.plain_reason, change_times(project)) == ("", before)
    assert all(call.args[0].is_relative_to(volume.host.notes) for call in spare.call_args_list)
    spare.return_value = spare.return_value._replace(size=1 << 30)
    await volume.assert_restores(backup_id)


async def test_directory_that_contains_the_agents_own_gets_no_copy(host: TransferHost, tmp_path: Path) -> None:
    before = describe(tmp_path)
    assert await host.export(assigned(host, tmp_path))
    assert describe(tmp_path) == before


async def test_request_cannot_choose_the_path(host: TransferHost, project: Path) -> None:
    (project / "files" / "row").write_text("saved")
    document = assigned(host, project / "data")
    archive = await host.export(merge_patch(document, {"spec": {"local": {"path": str(project)}}}))
    assert (b"saved" in archive, b"mine" in archive) == (True, False)

    host.assignments.volumes.clear()
    assert "is not a directory in place" in (await host.call(Start.EXPORT, document))[-1].refused.message


@pytest.mark.parametrize("mode", [Start.IMPORT, Start.IMPORT_OVERWRITE, Start.CONVERT])
async def test_agent_refuses_to_write_there(host: TransferHost, project: Path, mode: Start.Mode) -> None:
    document, before = assigned(host, project / "files"), change_times(project)
    assert "was not provisioned" in await host.restore(document, b"", mode)
    assert change_times(project) == before
