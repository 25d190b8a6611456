"""Volumes that are made for claims keep to their size: real images, loop devices and mounts."""

from __future__ import annotations

import fcntl
import os
import re
import struct
import subprocess
from pathlib import Path
from subprocess import PIPE

import pytest

from steersman._files import write_atomically
from steersman_common.kubelet.sources import ConfigError
from steersman_common.volumes.local import RESERVED, SIZE
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import diskimage, loopdevices
from steersman_node.volumes.layouts import ext4, superblock
from steersman_node.volumes.records import provisioned
from steersman_node.volumes.trash import erasure
from steersman_node.volumes.upkeep import preparation
from tests.integration.volumes.conftest import MIB, Disk, fill, free
from tests.support.patience import wait_until

EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2  # stop a file system at once, without writing its journal


def test_a_full_claim_is_full_alone_and_can_grow(disk: Disk) -> None:
    use = disk.sparse_image("16Mi")
    place = disk.plugin.set_up(use)
    assert list(place.iterdir()) == []
    assert 16 * MIB <= fill(place / "rows") < 32 * MIB
    full = disk.plugin.measure(use, place)
    assert full is not None
    assert full.enforced
    assert full.available < MIB
    (disk.folder / "neighbour").write_bytes(b"x" * MIB)  # the disk below has room

    (place / "rows").unlink()
    (place / "row").write_text("kept")
    larger = disk.sparse_image("200Mi")
    disk.plugin.refresh(larger)
    if free(place) < 200 * MIB:  # without CAP_SYS_RESOURCE it waits for a pod that finds the device unused
        assert not ext4._may_grow_mounted()
        wait_until(lambda: free(disk.plugin.set_up(larger)) >= 200 * MIB, "it has grown")
    assert (place / "row").read_text() == "kept"


def test_a_mount_namespace_that_copied_the_mount_does_not_keep_it_from_growing(disk: Disk, monkeypatch) -> None:
    monkeypatch.setattr(ext4, "_may_grow_mounted", lambda: False)
    disk.plugin.set_up(disk.sparse_image("16Mi"))
    with subprocess.Popen(["unshare", "--mount", "sh", "-c", "echo; cat"], stdin=PIPE, stdout=PIPE) as stranger:
        assert stranger.stdout.readline() == b"\n"
        wait_until(lambda: free(disk.plugin.set_up(disk.sparse_image("64Mi"))) >= 64 * MIB, "it has grown")


def test_data_is_there_after_a_boot_and_goes_with_its_volume(disk: Disk) -> None:
    use = disk.sparse_image("16Mi")
    place = disk.plugin.set_up(use)
    (place / "row").write_text("kept")
    mounts.unmount(place)
    assert (disk.plugin.set_up(use) / "row").read_text() == "kept"

    mounts.unmount(place)
    image = place.with_name("pvc-1.img")
    image.rename(disk.folder / "elsewhere")
    with pytest.raises(ConfigError, match="is missing: mount the disk"):
        disk.plugin.set_up(use)
    (disk.folder / "elsewhere").rename(image)
    disk.plugin.set_up(use)

    assert use.volume is not None
    erasure.delete_volume(use.volume, disk.notes, [])
    assert list(place.parent.iterdir()) == []


def test_a_crashed_file_system_is_recovered_with_its_synced_data(disk: Disk, tmp_path: Path, monkeypatch) -> None:
    """The file reuses a directory's inode. With `fast_commit`, e2fsck 1.47.0 replays that wrongly (ADR 029)."""
    settings = tmp_path / "mke2fs.conf"  # of a host that turns the feature on for all new file systems
    settings.write_text(Path("/etc/mke2fs.conf").read_text().replace("has_journal", "has_journal,fast_commit"))
    monkeypatch.setenv("MKE2FS_CONFIG", str(settings))
    image, place = disk.folder / "pvc-1.img", disk.folder / "pvc-1"
    layouts.Ext4Image(image.with_suffix("")).create(16 * MIB)
    assert b"fast_commit" not in subprocess.check_output(["dumpe2fs", "-h", image])
    layouts.at(place).mount(16 * MIB)
    (place / "old").mkdir()
    run("sync", "--file-system", str(place))
    (place / "old").rmdir()
    with (place / "log").open("wb", buffering=0) as file:
        file.write(b"committed")
        os.fsync(file)
        fcntl.ioctl(file, EXT4_IOC_SHUTDOWN, struct.pack("I", NOLOGFLUSH))
    mounts.unmount(place)
    layouts.at(place).mount(16 * MIB)
    assert (place / "log").read_bytes() == b"committed"
    mounts.unmount(place)
    run("e2fsck", "-f", "-n", str(image))


@pytest.mark.parametrize("name", ["pvc-1", "clone"])
@pytest.mark.parametrize("size", ["", RESERVED])
def test_a_new_volume_or_clone_survives_a_power_cut(disk: Disk, size: str, name: str) -> None:
    """A copy of the host's disk lacks the cached writes, as the disk does after a power cut."""
    host, after_cut, volumes = disk.folder / "host.img", disk.folder / "cut.img", disk.folder / "volumes"
    run("mkfs.ext4", "-q", "-b", "4096", str(host), "160M")
    volumes.mkdir()
    run("mount", "-o", "loop", str(host), str(volumes))
    volume = disk.use("16Mi").volume
    assert volume is not None
    volume.metadata.annotations[SIZE] = size
    place = preparation.prepare(volume, disk.notes)
    write_atomically(place / "row", "committed", durable=True)
    if name == "clone":
        volume = disk.copy_of(place, name, "16Mi")
        volume.metadata.annotations[SIZE] = size
        disk.clone(volume)
    run("cp", str(host), str(after_cut))
    mounts.unmount(place)
    mounts.unmount(volumes)
    run("mount", "-o", "loop", str(after_cut), str(volumes))
    assert (preparation.prepare(volume, disk.notes) / "row").read_text() == "committed"


def test_an_image_is_used_although_its_note_is_empty(disk: Disk) -> None:
    """A power cut may leave it so, between making the image and its first mount."""
    use = disk.sparse_image("16Mi")
    place = disk.plugin.set_up(use)
    mounts.unmount(place)
    place.rmdir()
    (disk.notes / "pvc-1").write_text("")
    assert disk.plugin.set_up(use).is_mount()


def test_a_volume_that_a_killed_agent_had_just_mounted_is_finished(disk: Disk) -> None:
    use = disk.sparse_image("16Mi")
    place = disk.plugin.set_up(use)
    place.chmod(0o755)  # as mkfs leaves it
    (place / "lost+found").mkdir()
    disk.plugin.set_up(use)
    assert list(place.iterdir()) == []
    assert place.stat().st_mode & 0o777 == 0o777


def test_a_copy_holds_what_its_original_held_while_that_is_written_on(disk: Disk) -> None:
    use = disk.sparse_image("16Mi")
    place = disk.plugin.set_up(use)
    rows = place / "rows"
    counting = (
        "i=0; while echo $((i+=1)); do [ $((i % 100)) != 0 ] || sleep 0.01; done >>rows"  # it must not fill the volume
    )
    writer = subprocess.Popen(["sh", "-c", counting], cwd=place)
    try:
        wait_until(lambda: rows.exists() and rows.stat().st_size, "the writer has begun")
        copy = disk.copy_of(place, "pvc-2", "32Mi")
        disk.clone(copy)
        assert writer.poll() is None
        before = rows.stat().st_size
        wait_until(lambda: rows.stat().st_size > before, "the writer goes on")
        assert writer.poll() is None
    finally:
        writer.kill()
        writer.wait()
    found = preparation.prepare(copy, disk.notes)
    copied = (found / "rows").read_text().splitlines()
    assert copied
    assert copied == [str(number) for number in range(1, len(copied) + 1)], "nothing is missing or torn"
    assert free(found) >= 16 * MIB, "it is as large as it was asked for"

    (found / "rows").write_text("changed")
    disk.clone(copy)
    assert (found / "rows").read_text() == "changed", "it is copied once"
    assert rows.read_text() != "changed"


def test_a_mount_that_somebody_still_has_gets_no_second_device(disk: Disk) -> None:
    use = disk.sparse_image("16Mi")
    place = disk.plugin.set_up(use)
    with (place / "row").open("w") as held:  # as a container that ends slowly
        mounts.unmount(place)
        again = disk.plugin.set_up(use)
        held.write("seen")
        held.flush()
        assert (again / "row").read_text() == "seen"


def test_a_block_volume_is_a_device_that_grows(disk: Disk) -> None:
    use = disk.use("4Mi", volumeMode="Block")
    device = disk.plugin.set_up(use)
    assert device.is_block_device()
    assert device == disk.plugin.set_up(use)
    with device.open("r+b") as file:
        file.write(b"kept")
        file.flush()
        disk.plugin.refresh(disk.use("8Mi", volumeMode="Block"))
        assert file.seek(0, os.SEEK_END) == 8 * MIB
        file.seek(0)
        assert file.read(4) == b"kept"


def test_a_block_volume_that_is_deleted_frees_its_device_and_no_other(disk: Disk) -> None:
    use, other = disk.use("4Mi", volumeMode="Block"), disk.folder / "other.img"
    assert use.volume is not None
    disk.plugin.set_up(use)
    layouts.BlockImage(other.with_suffix("")).create(MIB)
    loopdevices.attach(other)

    def attached() -> list[str]:
        images = run("losetup", "--list", "--noheadings", "--output", "BACK-FILE").splitlines()
        return [image.strip() for image in images if image.startswith(f"{disk.folder}/")]

    assert len(attached()) == 2
    erasure.delete_volume(use.volume, disk.notes, [])
    wait_until(lambda: attached() == [str(other)], "the device is free")  # whoever looks at it just now holds it


def test_a_block_volume_that_is_used_again_keeps_a_device_that_was_about_to_be_freed(disk: Disk) -> None:
    use = disk.use("4Mi", volumeMode="Block")
    assert use.volume is not None
    image = diskimage.image_at(provisioned.path_of(use.volume))
    with disk.plugin.set_up(use).open("rb"):  # as udev does, which delays the detaching
        loopdevices.detach(image)
        device = disk.plugin.set_up(use)
    assert run("losetup", "--noheadings", "--output", "AUTOCLEAR,BACK-FILE", str(device)).split() == ["0", str(image)]


def test_a_default_volume_is_a_directory_whose_size_is_measured(disk: Disk) -> None:
    use = disk.use("64Ki")
    place = disk.plugin.set_up(use)
    assert list(place.parent.iterdir()) == [place]
    assert not place.is_mount()
    (place / "row").write_bytes(b"x" * 100_000)
    assert disk.plugin.set_up(use) == place
    found = disk.plugin.measure(use, place)
    assert found is not None
    assert (found.capacity, found.available, found.enforced) == (65_536, 0, False)
    assert found.used >= 100_000


def test_a_reserved_volume_is_refused_without_loop_devices(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loopdevices, "unsupported_reason", lambda: "no loop devices")
    use = disk.use("16Mi")
    use.volume.metadata.annotations[SIZE] = RESERVED
    with pytest.raises(ConfigError, match=r"`size: reserved`.*no loop devices"):
        disk.plugin.set_up(use)
    assert not provisioned.has_data(use.volume, disk.notes)


def test_a_device_that_a_person_names_gets_a_file_system_once(disk: Disk) -> None:
    image = disk.folder / "own.img"
    layouts.BlockImage(image.with_suffix("")).create(16 * MIB)
    device = str(loopdevices.attach(image))
    use = disk.use("16Mi", made=False, path=device, mountOptions=["noexec"])
    place = disk.plugin.set_up(use)
    assert os.statvfs(place).f_flag & os.ST_NOEXEC
    (place / "row").write_text("kept")
    disk.plugin.tear_down("u")
    assert not place.exists()
    assert (disk.plugin.set_up(use) / "row").read_text() == "kept"


def _is_checked_again(image: Path, size: int) -> bool:
    """Whether the next mount of a clean image runs a full check, which resets the image's mount count."""
    run("tune2fs", "-C", "7", str(image))
    layouts.Ext4Image(image.with_suffix("")).check_and_grow(size)
    return not re.search(r"Mount count: +7", subprocess.check_output(["dumpe2fs", "-h", image], text=True))


@pytest.mark.parametrize("page_bytes", [16 << 10, 64 << 10])
def test_a_file_system_of_whole_pages_counts_as_grown(tmp_path: Path, page_bytes: int) -> None:
    image, size = tmp_path / "volume.img", 100 * MIB
    layouts.Ext4Image(image.with_suffix("")).create(size)
    file_bytes = image.stat().st_size
    assert file_bytes % page_bytes
    run("resize2fs", str(image), f"{file_bytes // page_bytes * page_bytes >> 10}K")  # as mkfs does with such pages
    os.truncate(image, file_bytes)
    assert not _is_checked_again(image, size)
    assert image.stat().st_size == file_bytes
    assert layouts.at(image.with_suffix("")).holds(size)
    assert layouts.at(image.with_suffix("")).capacity() == size
    assert not layouts.at(image.with_suffix("")).holds(size + MIB)


def test_a_file_system_without_its_too_small_last_block_group_counts_as_grown(tmp_path: Path) -> None:
    image, size = tmp_path / "volume.img", 1024 * MIB
    layouts.Ext4Image(image.with_suffix("")).create(100 * MIB)
    layouts.Ext4Image(image.with_suffix("")).check_and_grow(size)
    assert superblock.read(image).size < image.stat().st_size - MIB
    assert not _is_checked_again(image, size)
    assert layouts.at(image.with_suffix("")).holds(size)
    assert layouts.at(image.with_suffix("")).capacity() >= size
    assert not layouts.at(image.with_suffix("")).holds(size + 16 * MIB)
