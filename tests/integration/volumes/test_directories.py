"""A directory volume shares its file system with the host, and must neither inherit from it nor harm it."""

from __future__ import annotations

import os
import shutil
import struct
from pathlib import Path

import pytest

from steersman_common.volumes.local import SIZE, UNLIMITED, WATCHED
from steersman_node.host import mounts
from steersman_node.host.commands import run
from steersman_node.volumes.files import quota
from steersman_node.volumes.layouts.directory import NO_LIMIT_BYTES
from steersman_node.volumes.trash import erasure
from tests.integration.volumes.conftest import MIB, Disk, ext4_disk
from tests.integration.volumes.failoverhosts import needs_btrfs

# As the kernel stores it: version 2, and then the tag, permissions and ID of user::rwx, group::r-x and other::---.
ACL_WITHOUT_OTHERS = struct.pack("<I" + "HHi" * 3, 2, 0x01, 7, -1, 0x04, 5, -1, 0x20, 0, -1)


def formatted_disk(disk: Disk, kind: str) -> Path:
    parent, device = disk.folder / "volumes", disk.folder / "disk"
    parent.mkdir()
    device.touch()
    os.truncate(device, 320 * MIB)
    run(f"mkfs.{kind}", "-q", str(device))
    run("mount", "-o", "loop", str(device), str(parent))
    device.unlink()
    return parent


def test_a_project_of_the_parent_is_not_taken_for_the_volumes_quota(disk: Disk) -> None:
    run("chattr", "+P", "-p", "42", str(formatted_disk(disk, "xfs")))
    use = disk.use("16Mi")
    usage = disk.plugin.measure(use, disk.plugin.set_up(use))
    assert (usage.enforced, usage.capacity) == (False, 16 * MIB)


def test_a_volume_works_after_its_disk_was_mounted_without_quotas(disk: Disk) -> None:
    formatted_disk(disk, "xfs")
    use = disk.use("16Mi")
    place = disk.plugin.set_up(use)
    run("chattr", "+P", "-p", "42", str(place))
    assert not disk.plugin.measure(use, disk.plugin.set_up(use)).enforced
    erasure.delete_volume(use.volume, disk.notes, [])
    assert not place.exists()


def test_a_default_acl_of_the_parent_does_not_change_the_modes_of_new_files(disk: Disk) -> None:
    os.setxattr(ext4_disk(disk, 64), "system.posix_acl_default", ACL_WITHOUT_OTHERS)
    place = disk.plugin.set_up(disk.use("16Mi"))
    run("sh", "-c", 'umask 022 && touch "$0"', str(place / "file"))
    assert (place / "file").stat().st_mode & 0o777 == 0o644


def test_a_deletion_spares_a_directory_of_the_same_disk_that_is_mounted_in_the_volume(disk: Disk) -> None:
    photos = ext4_disk(disk, 64) / "photos"
    photos.mkdir()
    (photos / "cat").write_text("kept")
    use = disk.use("16Mi")
    inner = disk.plugin.set_up(use) / "photos"
    inner.mkdir()
    run("mount", "--bind", str(photos), str(inner))
    with pytest.raises(OSError, match="photos") as refusal:
        erasure.delete_volume(use.volume, disk.notes, [])
    assert (photos / "cat").read_text() == "kept"
    assert "unmount" in str(refusal.value)
    mounts.unmount(inner)
    erasure.delete_volume(use.volume, disk.notes, [])
    assert not inner.parent.exists()


@needs_btrfs
def test_a_volume_is_deleted_with_the_subvolumes_that_its_pod_has_created(disk: Disk) -> None:
    formatted_disk(disk, "btrfs")
    use = disk.use("16Mi")
    place = disk.plugin.set_up(use)
    run("btrfs", "subvolume", "create", str(place / "layer"))
    (place / "layer" / "file").touch()
    erasure.delete_volume(use.volume, disk.notes, [])
    assert not place.exists()


def test_an_unlimited_volume_is_measured_against_its_disk(disk: Disk) -> None:
    parent = ext4_disk(disk, 64)
    use = disk.use("1Mi")
    use.volume.metadata.annotations.update({SIZE: WATCHED, UNLIMITED: "true"})
    place = disk.plugin.set_up(use)
    (place / "rows").write_bytes(b"x" * 4 * MIB)
    usage, whole = disk.plugin.measure(use, place), shutil.disk_usage(parent)
    assert (usage.enforced, usage.capacity, usage.used // MIB) == (False, whole.total, 4)
    assert usage.available > 16 * MIB


def test_the_quota_of_an_existing_volume_is_lifted(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    use = disk.use("1Mi")
    place = disk.plugin.set_up(use)
    limits = {}
    monkeypatch.setattr(quota, "is_limited", lambda _: True)
    monkeypatch.setattr(quota, "limit", limits.__setitem__)
    use.volume.metadata.annotations.update({SIZE: WATCHED, UNLIMITED: "true"})
    disk.plugin.refresh(use)
    assert limits == {place: NO_LIMIT_BYTES}
