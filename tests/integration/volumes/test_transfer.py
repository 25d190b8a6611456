"""The agent's side of backups, on real disk images: what an archive keeps, and that nothing stays frozen or half restored."""

from __future__ import annotations

import hashlib
import io
import json
import os
import signal
import subprocess
import sys
import tarfile
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.types import Node, Pod
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.listing import compare
from steersman_common.volumes.local import LAYOUT, RESERVED, SIZE
from steersman_common.volumes.room import Space
from steersman_lab import cgroups
from steersman_node.host import mounts
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying import freezer, freezing
from steersman_node.volumes.files import archives
from steersman_node.volumes.records import inventory, replaced, shared, staging
from steersman_node.volumes.transfer import export, volumecopy
from steersman_storage.volumes.orphaned import affinity
from tests.integration.volumes.conftest import remove_disks
from tests.integration.volumes.transfers import DESCRIBE, FILL, Frame, Peer, Start, TransferHost, shell
from tests.support.patience import wait_until

MIB = 1 << 20
DYING_AGENT = """
import os, signal, sys
from pathlib import Path
from steersman_node.volumes.copying import freezing
from steersman_node.volumes.records import staging

place, notes = map(Path, sys.argv[1:3])
with staging.staged(place, "backup", notes) as copy:
    copy.mkdir()
    with freezing.frozen([place], notes):
        if "freezer" in sys.argv[3]:
            (freezer,) = Path("/proc/thread-self/children").read_text().split()
            os.kill(int(freezer), signal.SIGKILL)
        os._exit(0)
"""


@pytest.fixture
def host(tmp_path: Path) -> Iterator[TransferHost]:
    yield TransferHost(tmp_path)
    for place in mounts.mounts_below(tmp_path):
        freezer.thaw(Path(place))
    remove_disks(tmp_path)


@pytest.mark.parametrize("watched", [False, True], ids=["image to directory", "directory to image"])
async def test_owners_modes_links_attributes_and_holes_survive(host: TransferHost, watched: bool) -> None:
    source, target = host.document(1, watched=watched), host.document(2)
    if watched:
        target["metadata"]["annotations"][SIZE] = RESERVED
    original = host.mount(source)
    shell(original, FILL)
    capability = bytes.fromhex("0100000200040000" + "00" * 12)
    acl = bytes.fromhex("02000000 01000700ffffffff 02000500d2040000 04000500ffffffff 10000500ffffffff 20000000ffffffff")
    attributes = {"user.checksum": b"\0\xff", "security.capability": capability, "system.posix_acl_access": acl}
    for name, value in attributes.items():
        os.setxattr(original / "sparse", name, value)
    archive = await host.export(source)
    assert len(archive) < MIB
    stable = archive[: archive.index(b"GNUSparseFile")]  # that header has tar's process ID
    assert (await host.export(source)).startswith(stable), (
        "unchanged files give the same bytes, which restic stores once"
    )

    assert await host.restore(target, archive) == ""
    restored = host.mount(target)
    assert shell(restored, DESCRIBE).split() == shell(original, DESCRIBE).split()
    assert {name: os.getxattr(restored / "sparse", name) for name in attributes} == attributes
    assert (restored / "sparse").stat().st_blocks * 512 < MIB


async def test_a_block_volume_survives_with_what_was_not_synced(host: TransferHost) -> None:
    source, target = host.document(1, volumeMode="Block"), host.document(2, volumeMode="Block")
    with host.mount(source).open("r+b", buffering=0) as device:
        os.pwrite(device.fileno(), b"rows", 5 * MIB)
        archive = await host.export(source)
    assert "more than the claim's size" in await host.restore(
        host.document(2, volumeMode="Block", capacity={"storage": "8Mi"}), archive
    )
    assert await host.restore(target, archive) == ""
    assert host.mount(target).read_bytes() == bytes(5 * MIB) + b"rows" + bytes(11 * MIB - 4)


async def test_data_is_replaced_only_when_asked_by_a_whole_archive_and_without_pods(host: TransferHost) -> None:
    document = host.document(1)
    shell(host.mount(document), "echo saved >rows")
    archive = await host.export(document)
    shell(host.mount(document), "echo newer >rows; touch extra")

    assert "already has data" in await host.restore(document, archive)
    cut_off = await host.call(
        Start.IMPORT_OVERWRITE, document, Frame(stdin=archive[:1536]), Frame(close_stdin=True), hold=True
    )
    assert "incomplete" in cut_off[-1].refused.message
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data-1"}}]
    host.assignments.pods["shop/db"] = Pod.from_dict(
        {"metadata": {"name": "db", "namespace": "shop"}, "spec": {"volumes": volumes}}
    )
    assert "shop/db uses the volume" in await host.restore(document, archive, Start.IMPORT_OVERWRITE)
    assert shell(host.mount(document), "ls; cat rows") == "extra\nrows\nnewer\n"

    host.assignments.pods.clear()
    assert await host.restore(document, archive, Start.IMPORT_OVERWRITE) == ""
    assert shell(host.mount(document), "ls; cat rows") == "rows\nsaved\n"


async def test_the_copy_that_an_interrupted_move_leaves_is_listed_as_orphaned(host: TransferHost) -> None:
    host.mount(host.document(1))
    moving = host.document(2, nodeAffinity=affinity(Node.from_dict({"metadata": {"name": "old"}})))
    moving["metadata"]["uid"] = "u"
    assert await host.restore(moving, await host.export(host.document(1))) == ""
    volumes = compare([moving], [], {"new": inventory.volumes_on_disk(host.notes, [])})
    assert (moving["metadata"]["name"], "Orphaned", "new") in [
        (entry.name, entry.status, entry.node) for entry in volumes
    ]


@pytest.mark.release
async def test_an_archive_that_does_not_fit_leaves_no_volume(host: TransferHost) -> None:
    source = host.document(1, watched=True)
    shell(host.mount(source), "head -c 24M /dev/urandom >rows")
    target = host.document(2)
    target["metadata"]["annotations"][SIZE] = RESERVED
    assert "does not fit" in await host.restore(target, await host.export(source))
    assert [path.name for path in host.parent.iterdir()] == [source["metadata"]["name"]]


async def test_a_shared_volume_is_read_live_and_restored_as_a_directory(host: TransferHost) -> None:
    host.parent.mkdir()
    mounts.mount_tmpfs(host.parent, "")
    source, target = host.document(1), host.document(2)
    for document in (source, target):
        document["spec"]["hostPath"] = document["spec"].pop("local")
    shell(host.parent, f"mkdir -m 777 {source['metadata']['name']}; echo saved >{source['metadata']['name']}/rows")
    frames = await host.call(Start.EXPORT, source)
    assert frames[0].volumes_ready.live_reason == "shared storage cannot be frozen"
    assert await host.restore(target, b"".join(frame.stdout for frame in frames)) == ""
    assert shell(Path(target["spec"]["hostPath"]["path"]), "cat rows; stat -c %a .") == "saved\n777\n"


@pytest.mark.release
async def test_the_copy_of_a_very_deep_directory_is_deleted(host: TransferHost) -> None:
    document = host.document(1, watched=True)
    place = host.mount(document)
    shell(place, f"mkdir -p {'d/' * 1100}")
    try:
        assert await host.export(document)
    finally:
        shell(place, "rm -rf d")


async def test_other_directories_of_the_host_are_not_served(host: TransferHost, tmp_path: Path) -> None:
    document = host.document(1, local={"path": str(tmp_path)})
    assert "not provisioned by the cluster" in (await host.call(Start.EXPORT, document))[-1].refused.message


async def test_without_space_for_a_copy_the_volume_is_read_live_and_says_so(
    host: TransferHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host.room, "spare", lambda _directory: Space(0, 0))
    monkeypatch.setattr(volumecopy, "_supports_reflinks", lambda _path: False)
    shell(host.mount(host.document(1)), "echo saved >rows")
    frames = await host.call(Start.EXPORT, host.document(1))
    assert "can spare 0 MiB" in frames[0].volumes_ready.live_reason
    assert b"saved" in b"".join(frame.stdout for frame in frames)


@pytest.mark.parametrize("watched", [False, True], ids=["frozen file systems", "paused pod"])
def test_the_volumes_of_a_pod_are_copied_at_the_same_moment(host: TransferHost, watched: bool) -> None:
    documents = [host.document(number, watched=watched) for number in (1, 2)]
    log, table = (host.mount(document) / "rows" for document in documents)
    group = f"steersman-test-{os.getpid()}-{host.notes.parent.name}"
    enter = "".join(f"echo $$ >{file}; " for file in cgroups.create(group))
    with subprocess.Popen(["sh", "-c", f"{enter}while :; do echo >>{log}; echo >>{table}; done"]) as writer:
        try:
            wait_until(table.exists)
            volumes = [PersistentVolume.from_dict(document) for document in documents]
            with export.captured(volumes, lambda _volume: [group], host.notes, 0, host.room) as sources:
                logged, stored = ((path / "rows").stat().st_size for path in sources.paths)
            assert logged - stored in (0, 1)
            wait_until(lambda: table.stat().st_size > stored + 1)
        finally:
            writer.kill()
    cgroups.remove(group)


def accepts_writes(place: Path) -> None:
    writer = threading.Thread(target=(place / "row").write_text, args=("written",), daemon=True)
    writer.start()
    wait_until(lambda: not writer.is_alive())


def freezer_of_this_process() -> int:
    children = Path(f"/proc/self/task/{threading.get_native_id()}/children").read_text().split()
    return next(int(pid) for pid in children if "freezer.py" in Path(f"/proc/{pid}/cmdline").read_text())


@pytest.mark.parametrize("with_freezer", [False, True], ids=["agent", "agent and freezer"])
def test_a_file_system_is_thawed_after_the_agent_was_killed(host: TransferHost, with_freezer: bool) -> None:
    place = host.mount(host.document(1))
    # A fork of this process can crash in the gRPC threads of earlier tests.
    victims = "agent and freezer" if with_freezer else "agent"
    subprocess.run([sys.executable, "-c", DYING_AGENT, place, host.notes, victims], check=True)
    if with_freezer:
        with pytest.raises(OSError, match="busy"):  # it is still frozen
            freezer._ioctl(place, freezer.FIFREEZE)
        freezing.thaw(host.notes)
    accepts_writes(place)
    staging.sweep(host.notes)
    assert not list(host.parent.glob(".pvc-*"))


def test_a_copy_fails_if_it_exceeds_the_limit_or_its_freezer_is_killed(host: TransferHost) -> None:
    place = host.mount(host.document(1))
    with pytest.raises(OSError, match="longer than the 1 s"), freezing.frozen([place], host.notes, 1):
        accepts_writes(place)
    with pytest.raises(OSError, match="was killed"), freezing.frozen([place], host.notes):
        os.kill(freezer_of_this_process(), signal.SIGKILL)
    accepts_writes(place)


@pytest.mark.release
@pytest.mark.parametrize("watched", [False, True], ids=["image", "directory"])
async def test_paths_beyond_the_kernels_limit_survive(host: TransferHost, watched: bool) -> None:
    source, target = host.document(1, watched=watched), host.document(2)
    nest = "mkdir up; echo $i >up/$(printf f%0250d); truncate -s 1M up/holes; mv deep up/$(printf %0199d); mv up deep"
    shell(host.mount(source), f"mkdir deep; (cd deep; {FILL}); ln deep/hardlink z; for i in $(seq 45); do {nest}; done")
    assert await host.restore(target, await host.export(source)) == ""
    files = r"""find . -printf '%p %y %m %U %n %l\n' -type f -printf '%s %T@\n' -size -9 -execdir cat {} + | sort | cat -v"""
    before, after = (shell(host.mount(document), f"PATH=/usr/bin:/bin; {files}") for document in (source, target))
    assert after.replace("0" * 199, "") == before.replace("0" * 199, "")


@pytest.mark.parametrize("watched", [False, True], ids=["image", "directory"])
async def test_replaced_data_is_kept_and_reported_until_it_is_in_the_trash(host: TransferHost, watched: bool) -> None:
    document = host.document(1, watched=watched)
    rows = host.mount(document) / "rows"
    archive = await host.export(document)
    rows.write_text("newer")
    for _ in range(2):  # the second import replaces only an unused copy
        assert await host.restore(document, archive, Start.IMPORT_OVERWRITE) == ""
    (report,) = replaced.unreported(host.notes, ())
    kept = host.document(2, local={"path": str(host.parent / f"pvc-{report.uid}")})
    assert (host.mount(kept) / "rows").read_text() == "newer"
    assert replaced.unreported(host.notes, [f"pvc-{report.uid}"]) == replaced.unreported(host.notes, ()) == []


@pytest.mark.parametrize(("layout", "renames"), [("image", 1), ("image", 2), ("directory", 1), ("shared", 1)])
async def test_a_swap_that_stops_halfway_keeps_the_old_data_and_starts_no_pod(
    host: TransferHost, monkeypatch: pytest.MonkeyPatch, layout: str, renames: int
) -> None:
    document = host.document(1)
    document["metadata"]["annotations"][SIZE] = RESERVED if layout == "image" else ""
    path = host.mount(document)
    archive = await host.export(document)
    (path / "rows").write_text("newer")
    if layout == "shared":
        monkeypatch.setattr(shared, "check", Mock())
        document["spec"]["hostPath"], document["metadata"]["uid"] = document["spec"].pop("local"), "1"
        document["metadata"]["annotations"][LAYOUT] = "directory"
    allowed = iter(range(renames))

    def rename(source: Path, target: Path) -> None:
        if target.name.startswith("pvc-") and next(allowed, None) is None:
            raise InterruptedError("stopped")
        source.replace(target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "rename", rename)
        assert await host.restore(document, archive, Start.IMPORT_OVERWRITE) == "stopped"
    with pytest.raises(ConfigError, match="is missing"):
        shared.prepare(PersistentVolume.from_dict(document), path) if layout == "shared" else host.mount(document)
    (report,) = replaced.unreported(host.notes, ())
    kept = host.document(2, local={"path": str(host.parent / f"pvc-{report.uid}")})
    assert (host.mount(kept) / "rows").read_text() == "newer"
    assert await host.restore(document, archive, Start.IMPORT_OVERWRITE) == ""


def test_a_long_path_never_follows_a_link_out_of_the_volume(tmp_path: Path) -> None:
    volume, outside, archive = tmp_path / "volume", tmp_path / "outside", io.BytesIO()
    volume.mkdir()
    outside.mkdir()
    link = tarfile.TarInfo("./" + "/".join(["d" * 240] * 12))
    link.type, link.linkname = tarfile.SYMTYPE, str(outside)
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(link)
        tar.addfile(tarfile.TarInfo(f"{link.name}/{'f' * 240}"))
    with pytest.raises(NotADirectoryError), archives.unpacking(volume) as write:
        write(archive.getvalue())
    assert not any(outside.iterdir())


async def test_an_import_never_replaces_a_copy_that_another_volume_has_adopted(host: TransferHost) -> None:
    document = host.document(1, watched=True)
    host.mount(document)
    archive = await host.export(document)
    host.assignments.volumes["other"] = PersistentVolume.from_dict(
        document | {"metadata": document["metadata"] | {"name": "other"}}
    )
    assert "the volume other uses" in await host.restore(document, archive, Start.IMPORT_OVERWRITE)


@pytest.mark.parametrize("watched", [False, True])
async def test_an_orphan_in_the_way_keeps_its_data_under_a_new_name(host: TransferHost, watched: bool) -> None:
    document = host.document(1, watched=watched)
    (host.mount(document) / "rows").write_text("saved")
    archive = await host.export(document)
    (host.mount(document) / "rows").write_text("newer")
    assert await host.restore(document, archive, renames_orphan=True) == ""
    assert (host.mount(document) / "rows").read_text() == "saved"
    (name,) = {path.stem for path in host.parent.glob("pvc-*")} - {document["metadata"]["name"]}
    orphan = host.document(2, local={"path": str(host.parent / name)})
    assert (host.mount(orphan) / "rows").read_text() == "newer"
    assert not list(host.notes.glob(".replaced-*")), "it does not go to the trash"

    document["metadata"]["uid"] = "assigned"
    host.assignments.volumes[document["metadata"]["name"]] = PersistentVolume.from_dict(document)
    assert "already has data" in await host.restore(document, archive, renames_orphan=True)


@pytest.mark.parametrize("obstacle", ["in the trash", "another command has created", "was cancelled"])
async def test_a_refused_overwrite_leaves_the_data(host: TransferHost, obstacle: str) -> None:
    document = host.document(1, watched=True)
    place = host.mount(document)
    archive = await host.export(document)
    (place / "orders").write_text("1")
    if obstacle == "in the trash":
        host.streams._trash.paths = lambda: {str(place)}
    elif obstacle == "another command has created":
        host.assignments.volumes[place.name] = PersistentVolume.from_dict(document)
    end = Frame(volume_end={"sha256": hashlib.sha256(archive).hexdigest()})
    peer = Peer([Frame(stdin=archive), end, Frame() if obstacle == "was cancelled" else end])
    await host.streams.serve(
        Start(mode=Start.IMPORT_OVERWRITE, volumes=[json.dumps(document).encode()], hold=True), peer
    )
    assert obstacle in peer.sent[-1].refused.message
    assert (place / "orders").exists()
