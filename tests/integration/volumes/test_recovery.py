"""Volumes that are mounted after a crash, while their disk is full: real images, journals and loop devices."""

from __future__ import annotations

import dataclasses
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from steersman_common.volumes import local
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs, diskimage, loopdevices
from steersman_node.volumes.layouts import ext4, superblock
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.transfer import export
from steersman_node.volumes.upkeep import health
from tests.integration.volumes.conftest import MIB, Disk, fill, small_disk
from tests.support.manual import blocks
from tests.support.patience import wait_until

PAGE = "docs/operating/recover.md"
MANUAL = f"{PAGE}#repair-a-damaged-volume"
SUPERBLOCK_CHECKSUM = 2044
ROWS = {f"{number}/row": str(number) for number in range(40)}


@dataclasses.dataclass
class Crashed:
    """A volume whose synced files are only in its journal. Their places in the image are still holes."""

    use: VolumeUse
    image: Path
    hog: Path


def rows_in(place: Path) -> dict[str, str]:
    return {str(row.relative_to(place)): row.read_text() for row in place.glob("*/row")}


def write_synced(path: Path, text: str) -> None:
    with path.open("w") as file:
        file.write(text)
        file.flush()
        os.fsync(file)


def unmount(place: Path, image: Path) -> None:
    mounts.unmount(place)
    place.rmdir()  # also detaches the copies in mount namespaces that other tests have created meanwhile
    wait_until(lambda: not loopdevices.device_of(image), "the kernel has released the image")


def cut_power(place: Path, image: Path) -> None:
    """Leave an image as it is on the disk now. Even the unmount of a failed file system would write to it."""
    copy = image.with_name("copy")
    run("cp", "--sparse=always", str(image), str(copy))
    unmount(place, image)
    copy.rename(image)


def crash(disk: Disk, use: VolumeUse) -> Crashed:
    place = disk.plugin.set_up(use)
    image = diskimage.image_at(provisioned.path_of(use.volume))
    for name, text in ROWS.items():
        (place / name).parent.mkdir()
        write_synced(place / name, text)
    cut_power(place, image)
    return Crashed(use, image, image.with_name("hog"))


@pytest.fixture
def crashed(disk: Disk) -> Crashed:
    small_disk(disk, 64)
    return crash(disk, disk.sparse_image("2Gi"))


def start_pod(disk: Disk, use: VolumeUse) -> None:
    disk.plugin.set_up(use)


def back_up(disk: Disk, use: VolumeUse) -> None:
    export.unused([use.volume], disk.notes)


def start_pod_with_attached_device(disk: Disk, use: VolumeUse) -> None:
    with loopdevices.new_device(diskimage.image_at(provisioned.path_of(use.volume))):
        disk.plugin.set_up(use)


@pytest.mark.sample(1)
@pytest.mark.parametrize("mount", [start_pod, back_up, start_pod_with_attached_device])
def test_a_journal_is_replayed_only_when_the_disk_has_space(
    disk: Disk, crashed: Crashed, mount: Callable[[Disk, VolumeUse], None]
) -> None:
    fill(crashed.hog)
    modified_at = crashed.image.stat().st_mtime_ns
    with pytest.raises(OSError, match=r"is full.*Free space"):
        mount(disk, crashed.use)
    assert crashed.image.stat().st_mtime_ns == modified_at
    assert health.observe(crashed.use.volume, disk.notes).problem == local.DISK_FULL

    crashed.hog.unlink()
    mount(disk, crashed.use)
    assert rows_in(provisioned.path_of(crashed.use.volume)) == ROWS


def fill_after_next_measurement(hog: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def lose_the_space(_image: Path) -> bool:
        fill(hog)
        monkeypatch.undo()
        return False

    monkeypatch.setattr(diskimage, "lacks_room", lose_the_space)


def test_the_journal_is_kept_if_the_disk_fills_during_its_replay(
    disk: Disk, crashed: Crashed, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill_after_next_measurement(crashed.hog, monkeypatch)
    with pytest.raises(OSError, match=r"is full.*Free space"):
        disk.plugin.set_up(crashed.use)

    crashed.hog.unlink()
    place = disk.plugin.set_up(crashed.use)
    assert rows_in(place) == ROWS
    unmount(place, crashed.image)
    run("e2fsck", "-f", "-n", str(crashed.image))


@pytest.mark.release
def test_a_file_system_with_errors_is_checked_only_when_the_disk_has_space(disk: Disk, crashed: Crashed) -> None:
    unmount(disk.plugin.set_up(crashed.use), crashed.image)
    run("debugfs", "-w", "-R", "set_super_value error_count 1", str(crashed.image))
    fill(crashed.hog)
    with pytest.raises(OSError, match=r"is full.*Free space"):
        disk.plugin.set_up(crashed.use)
    crashed.hog.unlink()
    assert rows_in(disk.plugin.set_up(crashed.use)) == ROWS


@pytest.mark.release
def test_a_check_does_no_damage_if_the_disk_fills_meanwhile(
    disk: Disk, crashed: Crashed, monkeypatch: pytest.MonkeyPatch
) -> None:
    unmount(disk.plugin.set_up(crashed.use), crashed.image)
    run("debugfs", "-w", "-R", "set_super_value error_count 1", str(crashed.image))
    fill_after_next_measurement(crashed.hog, monkeypatch)
    layouts.Ext4Image(crashed.image.with_suffix("")).check_and_grow(0)
    crashed.hog.unlink()
    assert superblock.read(crashed.image).is_clean
    run("e2fsck", "-f", "-n", str(crashed.image))


@pytest.mark.release
def test_a_clean_volume_is_mounted_on_a_full_disk(disk: Disk, crashed: Crashed) -> None:
    unmount(disk.plugin.set_up(crashed.use), crashed.image)
    fill(crashed.hog)
    assert rows_in(disk.plugin.set_up(crashed.use)) == ROWS


@pytest.mark.release
def test_a_volume_that_a_container_still_mounts_is_mounted_again_on_a_full_disk(disk: Disk, crashed: Crashed) -> None:
    place = disk.plugin.set_up(crashed.use)
    with (place / "0/row").open():
        mounts.unmount(place)
        fill(crashed.hog)
        assert rows_in(disk.plugin.set_up(crashed.use)) == ROWS


@pytest.mark.release
def test_a_reserved_volume_is_recovered_on_a_full_disk(disk: Disk) -> None:
    small_disk(disk, 64)
    reserved = crash(disk, disk.sparse_image("16Mi"))
    diskimage.reserve(reserved.image)
    fill(reserved.hog)
    assert rows_in(disk.plugin.set_up(reserved.use)) == ROWS


@pytest.mark.release
def test_a_file_system_is_not_resized_if_the_disk_has_filled_since_the_decision(disk: Disk, crashed: Crashed) -> None:
    unmount(disk.plugin.set_up(crashed.use), crashed.image)
    size = crashed.image.stat().st_size

    def check_and_fill(*command: str, **options: Any) -> str:
        output = run(*command, **options)
        fill(crashed.hog)
        return output

    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(ext4, "run", check_and_fill)
        with pytest.raises(layouts.GrowthError, match="is full"):
            layouts.Ext4Image(crashed.image.with_suffix("")).check_and_grow(4096 * MIB)
    assert crashed.image.stat().st_size == size
    assert superblock.read(crashed.image).is_clean


@pytest.mark.release
def test_a_btrfs_log_is_replayed_only_when_the_disk_has_space(disk: Disk) -> None:
    if reason := layouts.BtrfsImage.unsupported_reason():
        pytest.skip(reason)
    parent = small_disk(disk, 64)
    image = parent / "data.img"
    place = parent / "data"
    layouts.BtrfsImage(place).create(100 * MIB)
    layouts.at(place).mount()
    write_synced(place / "first", "starts a transaction")
    btrfs.sync(place)
    write_synced(place / "row", "kept")
    fill(parent / "hog")
    with layouts.BtrfsImage(image.with_suffix("")).all_subvolumes() as top:  # a mounted file system replays nothing
        assert (top / btrfs.DATA / "row").exists()
    (parent / "hog").unlink()
    cut_power(place, image)
    fill(parent / "hog")

    with pytest.raises(OSError, match=r"is full.*Free space"):
        layouts.at(place).mount()
    with (
        pytest.raises(OSError, match=r"is full.*Free space"),
        layouts.BtrfsImage(image.with_suffix("")).all_subvolumes(),
    ):
        pass
    (parent / "hog").unlink()
    layouts.at(place).mount()
    assert (place / "row").read_text() == "kept"


@pytest.mark.release
@pytest.mark.parametrize("size", ["2Gi", "60Mi"], ids=["with a backup superblock", "without one"])
def test_the_manual_repairs_an_image_that_e2fsck_has_damaged_on_a_full_disk(disk: Disk, size: str) -> None:
    """Versions up to 0.8.0 ran this e2fsck. When a write fails, it can leave the superblock with a wrong checksum."""
    small_disk(disk, 64)
    crashed = crash(disk, disk.sparse_image(size))
    fill(crashed.hog)
    subprocess.run(["e2fsck", "-p", crashed.image], capture_output=True, check=False)
    crashed.hog.unlink()
    with crashed.image.open("r+b") as file:  # whether it does so depends on the order of its writes
        os.pwrite(file.fileno(), bytes(4), SUPERBLOCK_CHECKSUM)

    with pytest.raises(OSError, match=rf"{crashed.image} .*{MANUAL}"):
        disk.plugin.set_up(crashed.use)
    original = crashed.image.stat()
    steps = [block.text for block in blocks(PAGE) if block.heading == "Repair a damaged volume"]
    subprocess.run(["sh", "-c", "".join(steps)], env={**os.environ, "image": str(crashed.image)}, check=True)

    place = disk.plugin.set_up(crashed.use)
    assert rows_in(place) == ROWS
    kept = Path(f"{crashed.image}.damaged").stat()
    assert (kept.st_ino, kept.st_mtime_ns) == (original.st_ino, original.st_mtime_ns)


@pytest.mark.release
def test_damage_in_a_cleanly_unmounted_image_names_the_image_and_the_manual(disk: Disk, crashed: Crashed) -> None:
    unmount(disk.plugin.set_up(crashed.use), crashed.image)
    with crashed.image.open("r+b") as file:
        os.pwrite(file.fileno(), bytes(4), SUPERBLOCK_CHECKSUM)

    with pytest.raises(OSError, match=rf"{crashed.image} is damaged.*{MANUAL}"):
        disk.plugin.set_up(crashed.use)
