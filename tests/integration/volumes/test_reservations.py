"""A reserved volume survives a full disk, and its copies need only the space of its data. The disks have 320 MiB."""

from __future__ import annotations

import os
import random
import re
import sqlite3
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path

import pytest

from steersman_common.volumes import local
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.copying import imagedata
from steersman_node.volumes.diskimages import diskimage
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.transfer import export
from steersman_node.volumes.upkeep import clones, health
from tests.integration.volumes.conftest import MIB, Disk, free
from tests.integration.volumes.devices import host_on
from tests.integration.volumes.trashhost import THRESHOLD, Host
from tests.support.oldvolumes import give_sparse_image

ROWS = random.Random(1).randbytes(12 * MIB)


def write(file: Path, data: bytes) -> None:
    """Write in place, as a database does."""
    file.touch()
    with file.open("r+b") as opened:
        opened.write(data)
        opened.flush()
        os.fsync(opened.fileno())


def with_rows(host: Host, layout: str = "image", size: str = "32Mi", *, reserved: bool = True) -> PersistentVolume:
    volume = host.volume("original", layout, size)
    if not reserved:
        del volume.metadata.annotations[local.SIZE]
        if layout == "image":
            give_sparse_image(volume)
    write(host.file_in(volume), ROWS)
    return volume


def clone_of(host: Host, original: PersistentVolume, layout: str = "image", *, reserved: bool) -> PersistentVolume:
    clone = host.volume("clone", layout, original.spec["capacity"]["storage"])
    clone.metadata.annotations[local.COPY_OF] = str(provisioned.path_of(original))
    if not reserved:
        del clone.metadata.annotations[local.SIZE]
    clones.create(clone, host.notes, host.room, [original])
    return clone


def backup_of(host: Host, volume: PersistentVolume) -> AbstractContextManager[export.Sources]:
    return export.captured([volume], lambda _volume: [], host.notes, 0, host.room)


@contextmanager
def full_disk(host: Host, left: int = 0) -> Iterator[None]:
    with (host.parent / "other").open("wb") as file:
        while free(host.parent) > left + 64 * 1024:
            size = os.fstat(file.fileno()).st_size
            try:
                os.posix_fallocate(file.fileno(), size, (free(host.parent) - left) // 2)
            except OSError:
                break
        yield
        file.truncate(0)


def assert_survives_full_disk(host: Host, volume: PersistentVolume) -> None:
    file = host.file_in(volume)
    with file.open("rb") as opened:
        assert opened.read(len(ROWS)) == ROWS
    with full_disk(host):
        write(file, ROWS[::-1] * 2)


@pytest.mark.parametrize("layout", ["image", "block"])
def test_a_reserved_original_survives_its_clone(disk: Disk, layout: str) -> None:
    host = host_on(disk, "xfs")
    original = with_rows(host, layout)
    clone_of(host, original, layout, reserved=False)
    assert_survives_full_disk(host, original)


def test_a_reserved_clone_shares_no_blocks_with_its_original(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    assert_survives_full_disk(host, clone_of(host, with_rows(host, reserved=False), reserved=True))


def test_a_clone_needs_no_space_unless_a_volume_is_reserved(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    original = with_rows(host, "directory", reserved=False)
    before = free(host.parent)
    clone_of(host, original, reserved=False)
    assert before - free(host.parent) < 4 * MIB


def test_a_reserved_volume_survives_while_a_backup_reads_its_copy(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    volume = with_rows(host)
    with backup_of(host, volume) as sources:
        assert sources.live_reason == ""
        assert_survives_full_disk(host, volume)
        assert (sources.paths[0] / "rows").read_bytes() == ROWS


@pytest.mark.parametrize("reserved", [True, False], ids=["by its class", "because it is small"])
def test_a_reservation_is_renewed_after_a_reflink_copy(disk: Disk, reserved: bool) -> None:
    """Versions up to 0.7.0 cloned like this."""
    host = host_on(disk, "xfs")
    volume = with_rows(host, reserved=reserved)
    run("cp", "--reflink=always", str(diskimage.image_at(provisioned.path_of(volume))), str(host.parent / "copy"))
    health.observe(volume, host.notes, host.room.keep_free)
    assert_survives_full_disk(host, volume)


def test_shared_blocks_that_do_not_fit_above_the_floor_are_reported_on_a_full_disk(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    volume = with_rows(host)
    run("cp", "--reflink=always", str(diskimage.image_at(provisioned.path_of(volume))), str(host.parent / "copy"))
    with full_disk(host, left=THRESHOLD + 8 * MIB):
        health.observe(volume, host.notes, host.room.keep_free)
        assert free(host.parent) > THRESHOLD + 4 * MIB
    with full_disk(host):
        assert health.observe(volume, host.notes, host.room.keep_free).problem == local.DISK_FULL


def test_a_backup_of_an_unmounted_volume_keeps_its_reservation(disk: Disk) -> None:
    host = host_on(disk, "ext4")
    volume = with_rows(host)
    mounts.unmount(provisioned.path_of(volume))
    export.unused([volume], host.notes)
    host.file_in(volume).unlink()
    run("sync", "--file-system", str(provisioned.path_of(volume)))
    mounts.unmount(provisioned.path_of(volume))  # waits for discards
    assert diskimage.unallocated(diskimage.image_at(provisioned.path_of(volume))) == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", ["ext4", "xfs"])
def test_a_backup_is_consistent_if_the_data_fits_although_deleted_data_does_not(disk: Disk, kind: str) -> None:
    host = host_on(disk, kind)
    volume = with_rows(host, size="96Mi")
    directory = provisioned.path_of(volume)
    write(directory / "deleted", ROWS * 6)
    (directory / "deleted").unlink()
    with closing(sqlite3.connect(directory / "db", isolation_level=None)) as database:
        database.executescript("pragma journal_mode=wal; create table t as select 1 union select 2")
        with full_disk(host, left=THRESHOLD + 30 * MIB), backup_of(host, volume) as sources:
            database.execute("delete from t")
            assert sources.live_reason == ""
            assert (sources.paths[0] / "rows").read_bytes() == ROWS
            with closing(sqlite3.connect(sources.paths[0] / "db")) as copy:
                assert copy.execute("select count(*) from t").fetchone() == (2,)


@pytest.mark.release
def test_a_backup_of_a_reserved_block_volume_needs_only_what_was_written(disk: Disk) -> None:
    host = host_on(disk, "ext4")
    volume = with_rows(host, "block", "128Mi")
    with full_disk(host, left=THRESHOLD + 30 * MIB), backup_of(host, volume) as sources:
        assert sources.live_reason == ""
        assert sources.paths[0].read_bytes() == ROWS.ljust(128 * MIB, b"\0")


def test_a_reserved_volume_whose_data_does_not_fit_is_read_live(disk: Disk) -> None:
    host = host_on(disk, "xfs")
    volume = with_rows(host)
    with full_disk(host, left=THRESHOLD + 10 * MIB), backup_of(host, volume) as sources:
        assert "a copy needs 12 MiB" in sources.live_reason
        assert sources.paths == [provisioned.path_of(volume)]


@pytest.mark.release
def test_a_clone_without_the_deleted_data_passes_e2fsck(disk: Disk) -> None:
    """The volume has several block groups, fragmented free space, and a deleted file that is still open."""
    host = host_on(disk, "ext4")
    original = with_rows(host, size="140Mi", reserved=False)
    directory = provisioned.path_of(original)
    run("mount", "-o", "remount,nodiscard", str(directory))
    for number in range(200):
        (directory / str(number)).mkdir()
        (directory / str(number) / "rows").write_bytes(ROWS[number : number * 1000])
    run("sync", "--file-system", str(directory))
    for number in range(0, 200, 2):
        (directory / str(number) / "rows").unlink()
    with (directory / "rows").open("rb"):
        (directory / "rows").unlink()
        clone = clone_of(host, original, reserved=True)
    image = diskimage.image_at(provisioned.path_of(clone))
    assert (
        imagedata.written_bytes(image)
        < imagedata.written_bytes(diskimage.image_at(provisioned.path_of(original))) - 8 * MIB
    )
    copy = host.file_in(clone).parent
    assert all((copy / str(n) / "rows").read_bytes() == ROWS[n : n * 1000] for n in range(1, 200, 2))
    mounts.unmount(copy)
    run("e2fsck", "-fn", str(image))


@pytest.mark.release
def test_all_blocks_are_copied_if_a_bitmap_is_damaged(tmp_path: Path) -> None:
    (files := tmp_path / "files").mkdir()
    (files / "rows").write_bytes(ROWS)
    original, copy = tmp_path / "original", tmp_path / "copy"
    run("mkfs.ext4", "-q", "-b", "4096", "-O", "metadata_csum", "-d", str(files), str(original), "32M")
    bitmap = int(re.findall(r"Block bitmap at (\d+)", run("dumpe2fs", str(original)))[0])
    with original.open("r+b") as file:
        os.pwrite(file.fileno(), bytes(1024), bitmap * diskimage.BLOCK)
    copy.touch()
    imagedata.copy(original, copy, lambda: None, formatted=True)
    assert copy.read_bytes() == original.read_bytes()
