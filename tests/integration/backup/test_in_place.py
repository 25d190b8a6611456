"""An agent reads a directory in place for backups, and changes nothing in it or beside it."""

from __future__ import annotations

import os
import random
import stat
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman._mergepatch import merge_patch
from steersman.document import Document
from steersman.types import Node, Pod
from steersman_common.volumes import inplace
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying import freezing
from steersman_node.volumes.transfer import changes
from steersman_storage.backup.repository.restic import Restic
from tests.integration.backup.layered import Volume, change, describe
from tests.integration.volumes.transfers import Start, TransferHost

CLAIM = {
    "metadata": {"name": "data-1", "namespace": "shop"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
}


def assigned(host: TransferHost, path: Path, namespace: str = "shop") -> Document:
    claim = merge_patch(CLAIM, {"metadata": {"namespace": namespace}})
    document = inplace.build_volume(claim, Node.from_dict({"metadata": {"name": "node-1"}}), str(path))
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
    volume.shell("head -c 1000000 /dev/urandom >photo; mkdir changing; mkfifo fifo")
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


@pytest.mark.parametrize("mode", [Start.EXPORT, Start.EXPORT_UNUSED], ids=["backup", "move"])
async def test_disks_below_the_directory_are_included(host: TransferHost, project: Path, mode: Start.Mode) -> None:
    (second := project / "files" / "disk2").mkdir()
    run("mount", "-t", "tmpfs", "none", str(second))
    (second / "film").write_text("on the second disk")
    os.mknod(second / "socket", stat.S_IFSOCK)
    try:
        frames = await host.call(mode, assigned(host, project / "data"))
    finally:
        run("umount", str(second))
    assert (frames[0].volumes_ready.live_reason, frames[-1].HasField("exit")) == ("", True)
    assert b"on the second disk" in b"".join(frame.stdout for frame in frames)


async def test_host_program_that_writes_during_the_pause_makes_the_copy_live(
    host: TransferHost, project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    list_files = changes.list_files

    def list_and_write(directory: Path) -> changes.Listing:
        listing = list_files(directory)
        with (project / "files" / "log").open("a") as log:
            log.write("line\n")
        return listing

    monkeypatch.setattr(changes, "list_files", list_and_write)
    frames = await host.call(Start.EXPORT, assigned(host, project / "data"))
    assert "a program outside its pods" in frames[0].volumes_ready.live_reason


async def test_pods_of_other_claims_on_the_same_files_are_paused_too(
    host: TransferHost, project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths = {"shop": "files", "inside": "files/new", "around": ".", "beside": "files-2"}
    documents = {namespace: assigned(host, project / path, namespace) for namespace, path in paths.items()}
    for namespace in paths:
        spec = {"containers": [], "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data-1"}}]}
        metadata = {"name": "p", "namespace": namespace, "uid": namespace}
        host.assignments.pods[f"{namespace}/p"] = Pod.from_dict({"metadata": metadata, "spec": spec})
    monkeypatch.setattr(freezing, "frozen", frozen := Mock(wraps=freezing.frozen))
    await host.export(documents["shop"])
    paused = {cgroup.rpartition("/pod")[2] for cgroup in frozen.call_args.kwargs["pausing"]}
    assert paused == {"shop", "inside", "around"}
