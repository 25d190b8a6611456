"""Restores, moves, clones and backups get only free space. The trash runs meanwhile, on a disk of 100 MiB."""

from __future__ import annotations

import asyncio
import hashlib
import io
import json
import os
import shutil
import subprocess
import sys
import tarfile
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes import local
from steersman_common.volumes.archives import BLOCK_FILE
from steersman_common.volumes.room import NoRoomError, disk_id
from steersman_node.host.commands import run
from steersman_node.host.isolation import in_thread
from steersman_node.state.assignments import Assignments
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.files import archives
from steersman_node.volumes.records import deletion, provisioned, staging
from steersman_node.volumes.transfer.streams import VolumeStreams
from steersman_node.volumes.upkeep import clones, health, preparation
from steersman_node.volumes.upkeep.provisioner import ProvisionedVolumes
from tests.integration.volumes.conftest import MIB, Disk, free
from tests.integration.volumes.transfers import Frame, Start
from tests.integration.volumes.trashhost import Host
from tests.support.patience import until, wait_until

NAME = "pvc-00000001-0000-0000-0000-000000000000"
NO_SPACE = "not enough free space"
FLOOR_MIB = 30  # the threshold, and a quarter of the margin


@pytest.fixture
async def host(disk: Disk) -> AsyncIterator[Host]:
    """A node with 20 MiB of trash, which is more than its guaranteed share."""
    async with Host(disk).running() as host:
        host.trashed["pvc-1"] = host.deleted("pvc-1", namespace="shop", mebibytes=20)
        yield host


class Transfer:
    """A call whose client sends and reads frames when the test says so."""

    def __init__(self, host: Host, volume: PersistentVolume, mode: str, **options: int) -> None:
        self.gone, self.is_reading = asyncio.Event(), asyncio.Event()
        self.is_reading.set()
        self.sent: list[Frame] = []
        self._frames = asyncio.Queue[Frame]()
        streams = VolumeStreams(Assignments(), host.notes, "nowhere", host.trash, host.room, Path)
        start = Start(mode=mode, volumes=[json.dumps(volume.to_dict()).encode()], hold=True, **options)
        self._task = asyncio.create_task(streams.serve(start, self))

    async def send(self, frame: Frame) -> None:
        self.sent.append(frame)
        if frame.stdout:
            await self.is_reading.wait()

    async def receive(self) -> Frame:
        return await self._frames.get()

    def upload(self, archive: bytes, *, ends: int = 2) -> Transfer:
        for offset in range(0, len(archive), archives.CHUNK):
            self._frames.put_nowait(Frame(stdin=archive[offset : offset + archives.CHUNK]))
        for _ in range(ends):
            self._frames.put_nowait(Frame(volume_end={"sha256": hashlib.sha256(archive).hexdigest()}))
        return self

    async def refusal(self) -> str:
        await self._task
        return self.sent[-1].refused.message


def archive_of(sizes: Iterable[int], name: str = "") -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for number, size in enumerate(sizes):
            entry = tarfile.TarInfo(name or f"./{number}")
            entry.size = size
            tar.addfile(entry, io.BytesIO(b"x" * size))
    return archive.getvalue()


def sparse_image(host: Host, name: str, size: str) -> PersistentVolume:
    volume = host.volume(name, "image", size)
    del volume.metadata.annotations[local.SIZE]
    return volume


def clone_of(host: Host, layout: str, mebibytes: int, size: str = "32Mi") -> PersistentVolume:
    host.file_in(host.volume("original", layout, f"{mebibytes + 1}Mi")).write_bytes(b"x" * mebibytes * MIB)
    clone = host.volume("clone", layout, size)
    clone.metadata.annotations[local.COPY_OF] = str(host.parent / "original")
    return clone


async def assert_trash_stays(host: Host) -> None:
    """Assert that the temporary volumes are gone, and that the trash then finds nothing to erase."""
    assert {path.suffix for path in host.parent.glob(".*")} <= {".json"}
    host.clock.advance(10)
    checked_at = host.clock.monotonic()
    await until(lambda: host.clock.monotonic() > checked_at + 0.5, "the trash has looked at the disk")
    assert (list(host.trashed), host.reasons()) == (["pvc-1"], [])
    assert (host.parent / "pvc-1" / "rows").stat().st_size == 20 * MIB


@pytest.mark.sample(1)
@pytest.mark.parametrize("layout", ["directory", "sparse", "image", "block", "shared"])
async def test_a_restore_that_needs_the_space_of_the_trash_fails(host: Host, layout: str) -> None:
    volume = sparse_image(host, NAME, "1Gi") if layout == "sparse" else host.volume(NAME, layout, "56Mi")
    archive = archive_of([55 * MIB], BLOCK_FILE if layout == "block" else "")
    assert NO_SPACE in await Transfer(host, volume, "IMPORT").upload(archive).refusal()
    await assert_trash_stays(host)


@pytest.mark.parametrize("layout", ["image", "block"])
async def test_a_restored_reserved_volume_needs_no_more_space_later(host: Host, layout: str) -> None:
    volume = host.volume(NAME, layout, "32Mi")
    assert await Transfer(host, volume, "IMPORT").upload(archive_of([MIB], BLOCK_FILE)).refusal() == ""
    assert diskimage.image_at(provisioned.path_of(volume)).stat().st_blocks * 512 >= 32 * MIB


async def test_the_restore_of_an_almost_empty_reserved_volume_spares_the_trash(host: Host) -> None:
    transfer = Transfer(host, host.volume(NAME, "image", "72Mi"), "IMPORT").upload(archive_of([1]))
    assert NO_SPACE in await transfer.refusal()
    await assert_trash_stays(host)


async def test_the_error_names_the_trash(host: Host) -> None:
    host.leave_free(FLOOR_MIB - 1)
    assert "pvc-1 (claim none, 20 MiB" in await Transfer(host, host.volume(NAME, "directory"), "IMPORT").refusal()


async def test_a_restore_fits_once_the_trash_is_erased(host: Host) -> None:
    host.leave_free(FLOOR_MIB - 1)
    shutil.rmtree(host.trashed.pop("pvc-1").path)
    transfer = Transfer(host, host.volume(NAME, "directory"), "IMPORT").upload(archive_of([10 * MIB]))
    assert await transfer.refusal() == ""


async def test_a_restore_stops_above_the_eviction_threshold_without_any_trash(host: Host) -> None:
    host.trashed.clear()
    host.leave_free(FLOOR_MIB + 2)
    transfer = Transfer(host, host.volume(NAME, "directory"), "IMPORT").upload(archive_of([4 * MIB]))
    assert NO_SPACE in await transfer.refusal()


async def test_a_restore_does_not_cost_the_claim_that_is_deleted_next(host: Host) -> None:
    trashed = host.trashed.pop("pvc-1")
    host.leave_free(FLOOR_MIB + 11)
    assert await Transfer(host, host.volume(NAME, "directory"), "IMPORT").upload(archive_of([10 * MIB])).refusal() == ""
    host.trashed["pvc-1"] = trashed
    await assert_trash_stays(host)
    (host.parent / "written by a pod").write_bytes(b"x" * 16 * MIB)
    await until(lambda: not host.trashed, "a pod's write erases it")


async def test_small_files_count_with_their_whole_blocks(host: Host) -> None:
    host.leave_free(FLOOR_MIB + 4)
    transfer = Transfer(host, host.volume(NAME, "directory"), "IMPORT").upload(archive_of([1] * 2000))
    assert NO_SPACE in await transfer.refusal()
    await assert_trash_stays(host)


async def test_a_restore_leaves_the_trash_its_inodes(host: Host) -> None:
    run("mount", "-o", "remount,nr_inodes=1000", str(host.parent))
    transfer = Transfer(host, host.volume(NAME, "directory"), "IMPORT").upload(archive_of([0] * 2000))
    assert "not enough free inodes" in await transfer.refusal()
    await assert_trash_stays(host)


async def test_holes_and_hard_links_take_no_room(host: Host, tmp_path: Path) -> None:
    (source := tmp_path / "source").mkdir()
    (source / "rows").write_bytes(b"x" * 10 * MIB)
    os.truncate(source / "rows", 1 << 30)
    for number in range(10):
        (source / str(number)).hardlink_to(source / "rows")
    with archives.packing(source) as chunks:
        archive = b"".join(chunks)
    assert await Transfer(host, host.volume(NAME, "directory"), "IMPORT").upload(archive).refusal() == ""


@pytest.mark.release
async def test_an_overwrite_leaves_room_for_the_data_that_it_replaces(host: Host) -> None:
    host.trashed.clear()
    volume = host.volume(NAME, "directory")
    host.file_in(volume).write_text("newer")
    transfer = Transfer(host, volume, "IMPORT_OVERWRITE", spare_bytes=1)
    assert NO_SPACE in await transfer.upload(archive_of([55 * MIB])).refusal()
    assert host.file_in(volume).read_text() == "newer"


@pytest.mark.release
@pytest.mark.parametrize("ends", [0, 1], ids=["unpacking", "waiting to swap"])
async def test_a_stalled_restore_gives_way_to_a_pod_before_the_trash_does(host: Host, ends: int) -> None:
    transfer = Transfer(host, host.volume(NAME, "directory"), "IMPORT")
    transfer.upload(archive_of([30 * MIB]), ends=ends)
    await until(lambda: free(host.parent) < 51 * MIB and len(transfer.sent) > ends, "the data is written")
    host.leave_free(5)
    assert NO_SPACE in await transfer.refusal()
    await assert_trash_stays(host)


async def test_the_copy_of_a_slow_backup_gives_way_to_a_pod_before_the_trash_does(host: Host) -> None:
    volume = host.volume(NAME, "directory")
    host.file_in(volume).write_bytes(b"x" * 20 * MIB)
    transfer = Transfer(host, volume, "EXPORT")
    transfer.is_reading.clear()
    await until(lambda: len(transfer.sent) > 1, "the copy is being sent")
    host.leave_free(12)
    await until(lambda: free(host.parent) > 30 * MIB, "the copy is deleted")
    transfer.is_reading.set()
    assert NO_SPACE in await transfer.refusal()
    await assert_trash_stays(host)


@pytest.mark.parametrize("lack", ["bytes", "inodes"])
async def test_a_backup_without_room_for_a_copy_reads_the_volume_itself(host: Host, lack: str) -> None:
    volume = host.volume(NAME, "directory")
    host.file_in(volume).write_bytes(b"x" * 10 * MIB)
    if lack == "bytes":
        host.leave_free(FLOOR_MIB + 5)
    else:
        run("mount", "-o", "remount,nr_inodes=200", str(host.parent))
        for number in range(120):
            (host.parent / NAME / str(number)).touch()
    transfer = Transfer(host, volume, "EXPORT")
    assert await transfer.refusal() == ""
    assert transfer.sent[0].volumes_ready.live_reason
    await assert_trash_stays(host)


@pytest.mark.parametrize("layout", ["directory", "image", "block"])
async def test_a_clone_that_needs_the_space_of_the_trash_fails(host: Host, layout: str) -> None:
    with pytest.raises(NoRoomError, match=NO_SPACE):
        await in_thread(clones.create, clone_of(host, layout, 28), host.notes, host.room)
    await assert_trash_stays(host)


async def test_a_reserved_clone_needs_room_for_its_own_size(host: Host) -> None:
    with pytest.raises(NoRoomError, match=NO_SPACE):
        await in_thread(clones.create, clone_of(host, "block", 1, size="70Mi"), host.notes, host.room)


async def test_the_error_of_a_clone_names_no_trash_of_other_namespaces(host: Host) -> None:
    with pytest.raises(NoRoomError, match=r"trash has 1 other volume$"):
        await in_thread(clones.create, clone_of(host, "directory", 28), host.notes, host.room)


async def test_a_clone_is_tried_again_only_when_there_is_more_room(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.volumes["clone"], failed = clone_of(host, "directory", 28), Mock()
    monkeypatch.setattr(clones, "create", create := Mock(wraps=clones.create))
    volumes = ProvisionedVolumes(
        host.volumes, {}, host.notes, Mock(), in_thread, host.sleep, failed, host.room, "nowhere"
    )
    volumes.wake()
    copying = asyncio.create_task(volumes.copy())
    await until(lambda: failed.call_count >= 3, "three rounds have passed")
    assert create.call_count == 1
    shutil.rmtree(host.trashed.pop("pvc-1").path)
    await until(volumes.names, "the clone is complete")
    copying.cancel()


async def test_the_mount_point_of_a_lost_image_is_not_cloned(host: Host) -> None:
    clone, original = clone_of(host, "image", 1), host.volume("original", "image")
    deletion.remove(host.parent / "original")
    (host.parent / "original").mkdir()
    with pytest.raises(ConfigError, match="no longer exists"):
        clones.create(clone, host.notes, host.room, [original])


async def test_what_a_killed_agent_left_is_deleted_before_the_trash(host: Host) -> None:
    (leftover := host.parent / f".{NAME}.restore").mkdir()
    (host.notes / f"{staging.NOTE_PREFIX}{leftover.name}").write_text(str(leftover))
    (leftover / "rows").write_bytes(b"x" * 70 * MIB)
    await until(lambda: not leftover.exists(), "the leftover is deleted")
    await assert_trash_stays(host)


# Not a fork of the test's process: gRPC's threads can crash in the child.
COPYING_AGENT = """
import sys
from pathlib import Path
from steersman_node.volumes.copying import filecopy
filecopy.COPY = ("sh", "-c", 'echo $$ >"$1.new"; mv "$1.new" "$1"; exec sleep 600')
filecopy.copy_directory(Path(sys.argv[1]), Path(sys.argv[1], "pid"), lambda: None)
"""


def test_a_copy_ends_with_a_killed_agent(tmp_path: Path) -> None:
    with subprocess.Popen([sys.executable, "-c", COPYING_AGENT, tmp_path]) as agent:
        try:
            wait_until((tmp_path / "pid").exists)
        finally:
            agent.kill()
    command_line = Path("/proc", (tmp_path / "pid").read_text().strip(), "cmdline")

    def has_ended() -> bool:
        try:
            return not command_line.read_bytes()
        except (FileNotFoundError, ProcessLookupError):
            return True

    wait_until(has_ended, "the copy has ended")


async def test_an_optional_reservation_spares_the_trash(host: Host) -> None:
    volume = sparse_image(host, NAME, "44Mi")
    preparation.prepare(volume, host.notes, host.room.keep_free)
    health.observe(volume, host.notes, host.room.keep_free)
    await assert_trash_stays(host)


async def test_other_programs_learn_the_floor_only_of_a_disk_with_trash(host: Host, tmp_path: Path) -> None:
    assert host.room.of_disk(disk_id(host.parent))["bytes"] == FLOOR_MIB * MIB
    assert host.room.of_disk(disk_id(tmp_path)) == {}


async def test_a_sandboxed_program_learns_the_floor_without_the_boot_id(host: Host) -> None:
    device, file_system, _ = disk_id(host.parent).split("-", 2)
    assert host.room.of_disk(f"{device}-{file_system}-")


@pytest.mark.parametrize(("free_mib", "reason"), [(FLOOR_MIB + 1, ""), (FLOOR_MIB - 1, local.LOW_ON_SPACE)])
async def test_a_volume_reports_that_it_may_not_last_in_the_trash(host: Host, free_mib: int, reason: str) -> None:
    volume, send = host.volume(NAME, "directory"), Mock()
    host.file_in(volume).write_text("rows")
    host.leave_free(free_mib)
    monitor = health.VolumeMonitor("n1", {}, host.notes, send, Mock(), in_thread, host.sleep, is_low=host.room.is_low)
    await monitor.check(volume)
    report = send.call_args.args[0].local_volume
    assert (report.problem, report.reason) == ("", reason)
